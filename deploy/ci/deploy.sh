#!/bin/sh
# Builds and deploys a stack from any CI system. If a service fails, the whole stack is rolled back
# and the job fails.
#
# Usage: deploy.sh STACK [COMPOSE-FILE]
#
# Set TSSWARM_HOST to a manager's address, such as tcp://10.0.0.1:2376, and TSSWARM_CERT_PATH to the
# folder with ca.pem, cert.pem and key.pem. Keep that folder outside the checkout, so that no build
# can copy the key into an image.
#
# For a pull request, set COMMENT_WITH to a command that posts its standard input as a comment. The
# script then pipes the plan to that command and deploys nothing.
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
