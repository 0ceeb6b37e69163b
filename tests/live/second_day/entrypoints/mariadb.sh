mkdir -p /run/mysqld
chown mysql /run/mysqld /var/lib/mysql
flags="--no-defaults --user=mysql --datadir=/var/lib/mysql --innodb-log-file-size=8M --skip-name-resolve"
[ -d /var/lib/mysql/mysql ] || sh /usr/bin/mariadb-install-db $flags --basedir=/usr --skip-test-db
cat >/run/init.sql <<END
CREATE DATABASE IF NOT EXISTS wordpress;
GRANT ALL ON wordpress.* TO wordpress IDENTIFIED BY '$(cat /run/secrets/password)';
END
exec mariadbd $flags --init-file=/run/init.sql
