# Exits with 0 if the HAProxy at address $1 and port $2 answers its health check. A closed port fails
# at once; a slow answer gets three attempts. This runs every second, and curl is slow to start.
for _ in 1 2 3; do
    exec 3<>"/dev/tcp/$1/$2" || exit 1
    printf 'GET /health HTTP/1.0\r\n\r\n' >&3
    if read -r -t 2 _ status _ <&3; then
        [ "$status" = 200 ]
        exit
    fi
done
exit 1
