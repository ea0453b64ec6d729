/**
 * `machine cloud-init` prints the user data of a new worker. It is a shell script, which gets the
 * release from a manager (`node/manager/release-server.ts`), installs it and joins.
 */

import { findDuration } from '../../lib/amount.ts'
import { DAY_MS, SECOND_MS } from '../../lib/clock.ts'
import { deriveJoinToken } from '../../lib/docker/expiring-token.ts'
import { SwarmError } from '../../lib/errors.ts'
import { listAt, textAt } from '../../lib/json/json.ts'
import { quote } from '../../lib/shell/quote.ts'
import type { Invocation } from '../command.ts'
import { usageError } from '../usage-error.ts'

const LIFE_MS_MAX = 7 * DAY_MS

/** Only the certificates of managers have the name swarm-manager. The token is in no process list. */
const SCRIPT = String.raw`
fail() { echo "tsswarm: $*" >&2; exit 1; }
command -v curl >/dev/null || fail 'this server has no curl: use an image that has it'
case $(tsswarm --host unix:///run/tsswarm/docker.sock info --format '{{.Swarm.LocalNodeState}}' 2>/dev/null) in
  '' | inactive) ;;
  *) fail 'this server is in a swarm already' ;;
esac
# Some images of Rocky Linux have no tar.
command -v tar >/dev/null || dnf install -y -q tar gzip || fail 'this server has no tar: use an image that has it'
folder=$(mktemp -d /opt/.tsswarm-XXXXXX)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
printf '%s\n' "$root" >root.pem
printf 'Authorization: Bearer %s\n' "$token" >header

download() {
  status=$(curl -q --silent --show-error --http1.1 --noproxy '*' --cacert root.pem --capath . \
    --connect-to "::$1" --connect-timeout 10 --max-time 1800 --header @header \
    --output reply --write-out '%{http_code}' "https://swarm-manager/release/$(uname -m)") || return 1
  [ "$status" != 403 ] || fail "$(cat reply)"
  [ "$status" = 200 ] || { cat reply >&2; return 1; }
}

join() {
  printf '{"JoinToken":"%s","RemoteAddrs":["%s"],"AdvertiseAddr":"%s"}' "$token" "$1" "$advertise" >request
  status=$(curl -q --silent --show-error --noproxy '*' --unix-socket /run/tsswarm/docker.sock --data @request \
    --header 'Content-Type: application/json' --output reply --write-out '%{http_code}' http://tsswarm/swarm/join) || return 1
  message=$(sed -E 's/^\{"message":"(.*)"\}$/\1/; s/\\(["\\])/\1/g' reply)
  [ "$status" != 400 ] || fail "$message"
  [ "$status" = 200 ] || { printf '%s\n' "$message" >&2; tsswarm info --format '{{.Swarm.LocalNodeState}}' | grep -qx active; }
}

with_a_manager() {
  for _ in $(seq 60); do
    for manager in $managers; do ! "$1" "$manager" || return 0; done
    sleep 10
  done
  fail "the $1 has failed: check that this server reaches $managers"
}

# Succeeds if the command $1 is missing, and no repository has its package $2.
lacks() { ! command -v "$1" >/dev/null && ! dnf -y -q list "$2" >/dev/null 2>&1; }

# Rocky Linux and its relatives have containerd only in Docker's repository, and restic only in EPEL.
add_repositories() {
  [ -n "$(rpm --eval '%{?rhel}' 2>/dev/null)" ] || return 0
  if lacks containerd containerd.io; then
    dnf install -y -q dnf-plugins-core &&
      dnf config-manager --add-repo https://download.docker.com/linux/centos/docker-ce.repo ||
      fail "Docker's repository for containerd could not be added: check that this server reaches its own repositories and download.docker.com"
  fi
  # The installer says what the server lacks without EPEL.
  ! lacks restic restic || dnf install -y -q epel-release || true
}

with_a_manager download
tar -xzf reply --no-same-owner
add_repositories
./tsswarm-*/deploy/install.sh
with_a_manager join
echo 'tsswarm: this server has joined the swarm'`

export async function printUserData({ flags, world, client }: Invocation): Promise<void> {
  const lifeMs = (findDuration(flags.text('expires') ?? '1h') ?? 0) / 1e6
  if (lifeMs < SECOND_MS || lifeMs > LIFE_MS_MAX)
    throw usageError('--expires must be a duration from 1s to 7d')
  const advertise = flags.text('advertise-addr') ?? ''
  if (!/^[\w.:-]*$/.test(advertise))
    throw usageError(`--advertise-addr ${advertise} is neither an interface nor an address`)
  const [swarm, info, nodes] = await Promise.all(
    ['/swarm', '/info', '/nodes'].map((path) => client.get(path)),
  )
  const lasting = textAt(swarm, 'JoinTokens', 'Worker')
  if (lasting === '')
    throw new SwarmError(
      'permission-denied',
      'only an administrator may read the join token: use another token',
    )
  const managers = listAt(nodes).filter((node) => textAt(node, 'ManagerStatus', 'Addr') !== '')
  // The managers judge the token by their own clocks.
  const expires = new Date(Date.parse(textAt(info, 'SystemTime')) + lifeMs)
  const values = {
    token: deriveJoinToken(lasting, expires.getTime()),
    managers: managers.map((node) => textAt(node, 'ManagerStatus', 'Addr')).join(' '),
    advertise,
    root: textAt(swarm, 'TLSInfo', 'TrustRoot').trim(),
  }
  const UserData = [
    '#!/bin/sh',
    `# Installs tsswarm and joins a swarm as a worker. The token expires at ${expires.toISOString()}.`,
    'set -eu',
    ...Object.entries(values).map(([name, value]) => `${name}=${quote(value)}`),
    SCRIPT,
  ].join('\n')
  world.print(flags.has('json') ? JSON.stringify({ UserData, ExpiresAt: expires }) : UserData)
}
