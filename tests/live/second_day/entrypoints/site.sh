exec python3 /code/server.py
