cd /var/www/html
if [ ! -e index.php ]; then
  ln -s /usr/share/wordpress/wp-admin /usr/share/wordpress/wp-includes .
  cp /usr/share/wordpress/*.php .
  mkdir wp-content
  ln -s /var/lib/wordpress/wp-content/themes wp-content/
  chown www-data wp-content
  cat >wp-config.php <<'END'
<?php
define('DB_HOST', 'db');
define('DB_NAME', 'wordpress');
define('DB_USER', 'wordpress');
define('DB_PASSWORD', trim(file_get_contents('/run/secrets/password')));
define('DISABLE_WP_CRON', true);
define('WP_HTTP_BLOCK_EXTERNAL', true);
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
END
fi
printf 'extension=%s\n' mysqlnd mysqli ctype >/etc/php/8.2/apache2/php.ini
cat /etc/apache2/mods-available/mpm_prefork.load /etc/apache2/mods-available/authz_core.load /etc/apache2/mods-available/php8.2.* - >/etc/site.conf <<'END'
Listen 80
ServerName wordpress
User www-data
Group www-data
PidFile /run/apache2.pid
ErrorLog /dev/stderr
DocumentRoot /var/www/html
END
rm -f /run/apache2.pid
exec apache2 -f /etc/site.conf -DFOREGROUND
