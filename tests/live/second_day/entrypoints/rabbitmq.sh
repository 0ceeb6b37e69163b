mkdir -p /etc/rabbitmq /var/log/rabbitmq
printf '%s\n' 'loopback_users = none' 'log.console = true' >/etc/rabbitmq/rabbitmq.conf
chown -R rabbitmq /var/lib/rabbitmq /var/log/rabbitmq
exec su -p rabbitmq -c 'exec /usr/lib/rabbitmq/bin/rabbitmq-server'
