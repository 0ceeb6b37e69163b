FROM python
COPY app.py /app.py
USER nobody
ENTRYPOINT ["python3", "-u", "/app.py"]
