# The main process of every generated service: probe PROJECT SERVICE
# It connects to the harness, reports its signals, and runs each line that it receives.
if [ "$1" != connected ]; then
  echo "log of $2"
  nc -ll -p 8000 -e echo "$2" &
  exec 7>&2
  exec nc 10.77.0.254 7000 -e sh /probe connected "$@"
fi
exec 2>&7
for signal in TERM INT QUIT HUP; do
  trap "interrupted=1; echo @signal $signal \$(cat /dev/shm/pre_stop 2>/dev/null)" $signal
done
echo "$2 $3"
while interrupted= line=; read -r line || [ "$interrupted" ]; do
  eval "$line"
done
