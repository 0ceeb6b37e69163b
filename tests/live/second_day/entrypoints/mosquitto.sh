if [ ! -e /mosquitto/config/passwords ]; then
  mosquitto_passwd -c -b /mosquitto/config/passwords ann secret
  chmod 600 /mosquitto/config/passwords
fi
chown -R mosquitto:mosquitto /mosquitto
exec mosquitto -c /mosquitto/config/mosquitto.conf
