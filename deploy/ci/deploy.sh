#!/bin/sh
# Builds and deploys a stack from any CI system. If a service fails, the whole stack returns to its
# former state, and the job fails.
#
# Usage: deploy.sh STACK [COMPOSE-FILE]
#
# The variable TSSWARM_HOST contains the address of a manager, such as tcp://10.0.0.1:2376, and
# TSSWARM_CERT_PATH the folder with the files ca.pem, cert.pem and key.pem. Keep this folder
# outside of the checkout, so that no build can copy the key into an image.
#
# For a pull request, set COMMENT_WITH to a command that posts its standard input as a comment. The
# script then passes the plan to this command, and deploys nothing.
set -eu

stack=$1
file=${2:-compose.yaml}

tsswarm stack config --quiet --file "$file"

# `stack plan` exits with 0 if a deployment would change nothing, and with 2 if a deployment is
# needed.
status=0
plan=$(tsswarm stack plan --prune --file "$file" "$stack") || status=$?
[ "$status" -eq 0 ] || [ "$status" -eq 2 ] || exit "$status"
printf '%s\n' "$plan"

if [ -n "${COMMENT_WITH:-}" ]; then
  printf '%s\n' "$plan" | sh -c "$COMMENT_WITH"
elif [ "$status" -eq 2 ]; then
  tsswarm stack deploy --prune --atomic --timeout 10m --file "$file" "$stack"
fi
