export PGDATA=/var/lib/postgresql/data
if [ "$(id -u)" = 0 ]; then
  mkdir -p /var/run/postgresql
  chown postgres $PGDATA /var/run/postgresql
  exec su -p postgres -c 'exec sh -e /entrypoint'
fi
if [ ! -e $PGDATA/PG_VERSION ]; then
  initdb --no-sync -A trust
  echo 'host all all all trust' >>$PGDATA/pg_hba.conf
  # As in Docker Hub's image, a temporary server without TCP creates the database. An early health check passes against it.
  pg_ctl -o "-h ''" -w start
  createdb shop
  pg_ctl -w stop
fi
exec postgres -h '*' -c jit=off
