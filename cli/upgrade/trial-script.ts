/**
 * The shell scripts that try a new release on a host, and the parser of the host's state.
 *
 * The trial runs apart from the login. It installs the release, waits for the word `go`, and
 * restarts the units. It takes the release back unless it gets the verdict `keep` in time, so a cut
 * connection never leaves an untested version behind. `trial.ts` is the other side. The scripts come
 * from this program and not from the release, because the release may be broken or old.
 */
import { dirname } from 'node:path/posix'
import { quote } from '../../lib/shell/quote.ts'
import { PAUSE_FILE, RESTART_RETURN_MS } from '../../rules/data/fence.ts'
import { HELD_VERSION_FILE, LEAVING_FILE, LEFT_FILE } from '../../rules/held-version.ts'
import { readKeys } from '../machine/facts.ts'
import { CLUSTER_VERSION_FILE, parseClusterVersion } from './archives.ts'

const FOLDER = dirname(HELD_VERSION_FILE)
const LOCK = `${FOLDER}.lock`
/** Each run of the command appends its own ID. A trial moves the upload to a folder of its own. */
export const UPLOAD_PREFIX = '/opt/.tsswarm-upgrade-'
const KEEP = 'keep'
/** How long an installer may take. It may have to fetch packages. */
const INSTALL_MINUTES = 30
/** How long an installed release waits for `go`. */
const GO_SECONDS = 180
/** How much longer than the time of monitoring a healthy node waits for its verdict. */
const VERDICT_SECONDS = 30

const FUNCTIONS = String.raw`
folder=${FOLDER}
show() { systemctl show --property "$1" --value "$2"; }
find_release() {
  readlink "/proc/$(show MainPID tsswarm)/exe" | sed -n 's|^\(/opt/tsswarm/[^/]*\)/bin/node.*|\1|p'
}
read_cluster_version() { grep 'const CLUSTER_VERSION' "$1/${CLUSTER_VERSION_FILE}"; }
list_ports() { ss -Hlntu "$@" | awk '{ port = $5 "/" $1; $1 = ""; print port, $0 }'; }
# The first verdict counts. Any verdict but "${KEEP}" is the reason to take the release back.
decide() { ln -sT -- "$1" $folder/verdict 2>/dev/null || true; }
`

const TRIAL = String.raw`${FUNCTIONS}
read -r key
exec </dev/null
units='tsswarm-keeper.service tsswarm.service'
command=/usr/local/bin/tsswarm
stand_in=node/keeper/stand-in/main.js
announcer=node/announce-restart/main.js
enter() { echo "$1" >>$folder/phases; }
now() { IFS=. read -r seconds _ </proc/uptime; echo $seconds; }
is_open() { [ ! -L $folder/verdict ]; }
run_installer() { timeout --kill-after=1m ${INSTALL_MINUTES}m "$1/deploy/install.sh" --no-start; }

# A daemon starts a keeper of its own if that of the unit is late.
list_keepers() {
  for id in $(grep -ls '/node/keeper/main[.]js' /proc/[0-9]*/cmdline | cut -d / -f 3); do
    case $(readlink /proc/$id/exe) in /opt/tsswarm/*) ;; *) continue ;; esac
    [ ! /proc/$id/ns/net -ef /proc/$$/ns/net ] || echo $id
  done
}

stop() {
  timeout $2 systemctl stop $1 && return
  systemctl kill --kill-who=main --signal=KILL $1
  systemctl stop $1
}

# Lets the managers and the fences wait for the next daemon, even if this one is old or broken.
announce() {
  for release in "$old" "$new"; do
    [ -e "$release/$announcer" ] || continue
    echo "$key" | "$release/bin/node" "$release/$announcer" $(show MainPID tsswarm) $absence 2>&1 9>&- &
    break
  done
}

# The daemon gets $1 seconds to end.
restart() {
  announce | { timeout 15 head -n 1; now >$folder/stopped; stop tsswarm $1; timeout 15 cat; }
  stop tsswarm-keeper 5
  for id in $(list_keepers); do kill $id; done
  systemctl reset-failed $units
  is_locked=$key
  timeout $((timeout + 20)) systemctl start $units
}

unlock() {
  [ -z "$is_locked" ] || [ ! -e "$socket" ] ||
    ! echo "$key" | timeout 10 "$old/bin/tsswarm" --host "unix://$socket" swarm unlock >/dev/null 2>&1 ||
    is_locked=
}

put_old_back() {
  ln -sfn "$old/bin/tsswarm" $command.new && mv -fT $command.new $command
  install -m 0644 "$old"/deploy/systemd/* /etc/systemd/system
  systemctl daemon-reload
  # If the daemon has exited since the installation, systemd has started the new release.
  if [ -n "$began" ] || [ "$(find_release)" != "$old" ]; then
    restart 5
    limit=$(($(now) + 120))
    while unlock; [ -n "$is_locked" ] && [ $(now) -lt $limit ]; do sleep 0.2; done
  fi
  # The installer restores the rest. It comes last, because it may take long.
  run_installer "$old" >/dev/null
  case $(readlink /opt/tsswarm/previous) in "$old" | "$new") rm /opt/tsswarm/previous ;; esac
  case $(readlink /usr/local/bin/docker) in "$new"/*) rm /usr/local/bin/docker ;; esac
}

try_new() {
  # The socket of an outgoing query looks like an open port for a moment, but not twice.
  for id in $(list_keepers); do
    { list_ports -p; list_ports -p; } | grep "pid=$id," | cut -d ' ' -f 1 | sort | uniq -d
  done >$folder/ports
  for release in "$old" "$new"; do
    [ -e "$release/$stand_in" ] || continue
    { "$release/bin/node" "$release/$stand_in" $$ /run/tsswarm/*/names 2>&1 & } | timeout 30 head -n 1
    break
  done
  restart 20 || decide 'systemd cannot start the units'
  began=$(cat $folder/stopped)
  daemon=$(show MainPID tsswarm)
  keeper=$(show MainPID tsswarm-keeper)
  restarts=$(show NRestarts tsswarm-keeper)
  enter trying
  # This loop avoids systemctl, which would take most of a slow host's time.
  while is_open; do
    unlock
    [ -d /proc/$daemon ] || decide 'its daemon has exited'
    [ -d /proc/$keeper ] || [ $(show NRestarts tsswarm-keeper) = $restarts ] ||
      decide 'its keeper has exited'
    waited=$(($(now) - began))
    if [ ! -e $folder/healthy ]; then
      [ $waited -le $timeout ] || decide "the node is not healthy after $timeout s"
    elif [ $waited -gt $((timeout + monitor + ${VERDICT_SECONDS})) ]; then
      decide 'the node has not stayed healthy'
    fi
    sleep 0.3
  done
}

began=
read_cluster_version "$old" | tr -cd 0-9 >${HELD_VERSION_FILE}
if run_installer "$unpacked" >$folder/details 2>&1; then
  grep '^Without ' $folder/details
  : >$folder/details
  enter installed
  limit=$(($(now) + ${GO_SECONDS}))
  while is_open && [ ! -e $folder/go ]; do
    [ $(now) -lt $limit ] || decide 'the command has not gone on'
    sleep 0.1
  done
  ! is_open || try_new
else
  [ $? != 124 ] || decide 'its installer has not ended after ${INSTALL_MINUTES} minutes'
  decide 'its installer has failed'
fi
if [ "$(readlink $folder/verdict)" = ${KEEP} ]; then
  outcome=kept
else
  [ -z "$began" ] ||
    timeout 3 journalctl --unit tsswarm --unit tsswarm-keeper --since=-$(($(now) - began + 1))s \
      --lines 15 --output cat --no-pager >$folder/details
  put_old_back
  outcome=taken-back
fi
rm -rf ${HELD_VERSION_FILE} "$unpacked"
enter $outcome
`

export type Trial = {
  readonly upload: string
  readonly version: string
  readonly socket: string
  readonly timeoutMs: number
  readonly monitorMs: number
}

/** Returns the absence to announce, so that the fences outlast a trial and the way back. */
function getAbsenceMs(trialMs: number): number {
  return Math.ceil(1.25 * trialMs) + RESTART_RETURN_MS
}

/** Returns the script that makes another host's agent pause during a trial of this length. */
export function formatPause(trialMs: number): string {
  return `echo ${getAbsenceMs(trialMs + VERDICT_SECONDS * 1_000)} >${PAUSE_FILE}`
}

/** Takes the host's router out of use until the trial ends. It waits for at most 20 s. */
export const HAND_OVER_SCRIPT: string = `set -- /run/tsswarm/*/router/started.json
[ -e "$1" ] || exit 0
: >${LEAVING_FILE}
for _ in $(seq 100); do [ -e ${LEFT_FILE} ] || sleep 0.2; done`

export const RESUME_SCRIPT: string = `rm -f ${PAUSE_FILE}`

/** Returns the script that starts a trial. Its input is a line with the unlock key, if any. */
export function formatStart({ upload, version, socket, timeoutMs, monitorMs }: Trial): string {
  const settings = `new=/opt/tsswarm/${quote(version)} socket=${quote(socket)}
timeout=${Math.ceil(timeoutMs / 1_000)} monitor=${Math.ceil(monitorMs / 1_000)}
absence=${Math.ceil(getAbsenceMs(timeoutMs) / 1_000)}`
  // The scope lets the trial outlive the login, even if logind ends the processes of a session.
  return `set -e${FUNCTIONS}
read -r key
exec 9>${LOCK}
flock --wait 10 9 && [ -d ${quote(upload)} ] || { echo 'another upgrade has taken over' >&2; exit 1; }
export old="$(find_release)" unpacked=/opt/.tsswarm-trial
[ -n "$old" ] || { echo 'the daemon does not run' >&2; exit 1; }
rm -rf $folder $unpacked
mv ${quote(upload)} $unpacked
mkdir $folder
echo installing >$folder/phases
printf %s ${quote(settings + TRIAL)} >$folder/trial.sh
echo "$key" | setsid --fork systemd-run --scope --quiet sh $folder/trial.sh >$folder/log 2>&1`
}

/** Returns the script that lets the trial restart the units, or tells it that the node is healthy. */
export function formatWord(word: 'go' | 'healthy'): string {
  return `touch ${FOLDER}/${word}`
}

/** Returns the script that keeps the release, or takes it back for a reason. */
export function formatVerdict(reason: string = KEEP): string {
  return `${FUNCTIONS}decide ${quote(reason.slice(0, 1_000))}`
}

/** Prints the end of the failed installer's output or of the journal, and the trial's own errors. */
export const DETAILS_SCRIPT: string = `echo; cat ${FOLDER}/details ${FOLDER}/log | grep . | tail -n 25 | sed 's/^/line=/'`

/** Removes what other runs have left. A run that is still at work then stops at its next node. */
export const TAKE_OVER_SCRIPT: string = `rm -rf ${UPLOAD_PREFIX}*
flock --nonblock ${LOCK} rm -rf ${HELD_VERSION_FILE} /opt/.tsswarm-trial || true`

export type HostState = {
  /** Whether a trial is at work. */
  readonly isBusy: boolean
  /** The last trial's phase: `installing`, `installed`, `trying`, `kept` or `taken-back`. */
  readonly phase: string
  /** Why the release is taken back. Empty without a verdict, and if the release is kept. */
  readonly reason: string
  readonly daemonPid: number
  /** The cluster version of the running release. It is 0 unless the installer has set it up. */
  readonly clusterVersion: number
  readonly hasDebianPackage: boolean
  /** The ports that the keeper had open before the last trial, and that nothing has open now. */
  readonly closedPorts: readonly string[]
  readonly endedPids: readonly number[]
}

/** Returns the script that prints a host's state. It also tests whether these processes are alive. */
export function formatStateScript(pids: readonly number[]): string {
  return `${FUNCTIONS}echo
[ ! -e ${LOCK} ] || flock --nonblock --shared ${LOCK} true || echo busy=yes
echo "phase=$(tail -n 1 $folder/phases)"
echo "verdict=$(readlink $folder/verdict)"
echo "daemon=$(show MainPID tsswarm)"
echo "source=$(read_cluster_version "$(find_release)")"
[ ! -e /usr/lib/tsswarm/release.tar.gz ] || echo debian=yes
[ ! -s $folder/ports ] || list_ports | cut -d ' ' -f 1 | grep -vxFf - $folder/ports | sed 's/^/closed=/'
for id in ${pids.filter((pid) => pid > 0).join(' ')}; do [ -d /proc/$id ] || echo ended=$id; done`
}

export function parseHostState(output: string): HostState {
  const { all, one } = readKeys(output)
  return {
    isBusy: one('busy') !== '',
    phase: one('phase'),
    reason: one('verdict') === KEEP ? '' : one('verdict'),
    daemonPid: Number(one('daemon')),
    clusterVersion: parseClusterVersion(one('source')),
    hasDebianPackage: one('debian') !== '',
    closedPorts: all('closed'),
    endedPids: all('ended').map(Number),
  }
}
