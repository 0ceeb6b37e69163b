#!/bin/bash
# As in the official image, each variable with a dot in its name is a setting. The stand-in has no security plugin.
[ "$1" = opensearch ] || exec "$@"
readarray -t settings < <(env | sed -nE 's/^[a-z0-9_]+\.[a-z0-9_]/-E&/p')
exec "$@" "${settings[@]}"
