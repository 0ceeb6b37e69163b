exec python3 -m celery -A tasks worker --pool=solo --without-mingle --without-gossip
