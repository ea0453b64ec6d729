#!/bin/sh
# Installs this release on a host, or upgrades an older one. Containers continue to run.
#
#   tar -xzf tsswarm-VERSION-linux-ARCH.tar.gz && sudo tsswarm-VERSION-linux-ARCH/deploy/install.sh
#
# It copies the release to /opt/tsswarm/VERSION and links the command in /usr/local/bin. The version
# that it replaces stays as /opt/tsswarm/previous, and older ones are removed. On Debian, Ubuntu,
# Fedora and Rocky Linux it installs missing packages, but it removes none and adds no repository.
# It also adds the `tsswarm` group, example settings in /etc/tsswarm, settings that make network
# managers ignore the containers' interfaces, man pages, shell completions, a small `docker` program
# if the host has none, and the systemd units if the host uses systemd.
# It starts the units and waits until the daemon answers.
#
#   --no-start     Do not start the units.
#   --no-packages  Do not install packages, but name the missing ones.
#   --uninstall    Stop tsswarm and remove everything this script created, except /etc/tsswarm and
#                  /var/lib/tsswarm (the node's identity and data).
set -eu
# Every user may run the command, whatever the umask of root is.
umask 022

here=$(CDPATH='' cd -P -- "$(dirname -- "$0")/.." && pwd)
prefix=/opt/tsswarm
command=/usr/local/bin/tsswarm
docker=/usr/local/bin/docker
share=/usr/local/share
units='tsswarm-keeper.service tsswarm.service'
start=yes
uninstall=no
package_mode=--dnf
# How many seconds a process may take to stop. A manager's daemon needs time to hand off its duties.
end_seconds=60
# How many seconds the daemon may take to answer. A host with an emulated CPU needs minutes.
start_seconds=900
# How many seconds the managers wait for the restarted daemon of a node with fenced tasks.
return_seconds=120

fail() {
  printf 'install.sh: %s\n' "$*" >&2
  exit 1
}

say() { printf '%s\n' "$*"; }

for argument in "$@"; do
  case $argument in
    --no-start) start=no ;;
    --no-packages) package_mode=--check ;;
    --uninstall) uninstall=yes ;;
    -h | --help)
      sed -n '2,/^set -eu$/s/^# \{0,1\}//p' "$0"
      exit 0
      ;;
    *) fail "$argument is not a valid option: use --no-start, --no-packages or --uninstall" ;;
  esac
done

[ "$(id -u)" = 0 ] || fail 'run it as root'
[ "$(uname -s)" = Linux ] || fail 'a release is for Linux'

has_systemd() { [ -d /run/systemd/system ]; }

# Prints a process's command line, or nothing if the process has exited.
read_command() { tr '\0' ' ' 2>/dev/null <"/proc/$1/cmdline" || true; }

# Prints the PIDs of an installed release's processes that have the given role (`daemon` or
# `keeper`).
find_processes() {
  for folder in /proc/[0-9]*; do
    id=${folder#/proc/}
    case $(readlink "$folder/exe" 2>/dev/null) in "$prefix"/*) ;; *) continue ;; esac
    case $1:$(read_command "$id") in
      daemon:*/node/main.js\ * | keeper:*/node/keeper/*) printf '%s ' "$id" ;;
    esac
  done
}

# Stops orphaned containerd processes. Each containerd is owned by a keeper (tsswarm's helper
# process), which holds a lock file while it runs. If the keeper is still alive, its containerd is
# left running, because it may belong to a quickstart cluster.
end_containerd() {
  for folder in /run/tsswarm/*/; do
    [ -e "$folder/containerd.json" ] || continue
    # The keeper holds this lock while it runs. The kernel releases it shortly after the keeper
    # exits, so wait briefly for the lock.
    flock --wait 2 "$folder/keeper.lock" true || continue
    id=$(sed 's/.*"pid": *\([0-9]*\).*/\1/' "$folder/containerd.json")
    case $(read_command "$id") in *containerd*"${folder%/}"*) end_processes "$id" ;; esac
    if ls -d "$folder"/runc/*/* >/dev/null 2>&1; then has_containers=yes; fi
  done
}

# Stops the keepalived and the HAProxy of a keeper that has ended, and removes their files, which
# include keys.
end_router() {
  for folder in /run/tsswarm/*/; do
    [ -e "${folder}router/started.json" ] || continue
    flock --wait 2 "$folder/keeper.lock" true || continue
    if [ -e "${folder}floating/pid" ]; then
      id=$(cat "${folder}floating/pid")
      case $(read_command "$id") in *keepalived*"${folder}floating"*) end_processes "$id" ;; esac
      nft delete table ip "tsswarm-$(basename "$folder")-floating" 2>/dev/null || true
    fi
    id=$(sed 's/.*"pid": *\([0-9]*\).*/\1/' "${folder}router/started.json")
    case $(read_command "$id") in *haproxy*"${folder}router"*) end_processes "$id" ;; esac
    rm -rf "${folder}router" "${folder}floating"
  done
}

# Unmounts the loop files of volumes with snapshots. Each loop device ends with its last mount.
unmount_pools() {
  for root in /var/lib/tsswarm/volumes/pools/*/loop-*/root; do
    mountpoint -q "$root" || continue
    umount --lazy "$root" || continue
    say "Unmounted a volume. To read it, run: mount -o loop,nodiscard ${root%/root}/image $root"
  done
}

# Unmounts the volumes with mirrors, and ends their storage daemons. A lost mirror makes a sync wait.
end_storage() {
  for root in /var/lib/tsswarm/volumes/blocks/*/*/root; do
    mountpoint -q "$root" || continue
    sync --file-system "$root" &
    timeout 30 tail --pid $! --follow /dev/null || true
  done
  for file in /run/tsswarm/*/blocks/*/*.pid; do
    id=$(cat "$file" 2>/dev/null) || continue
    case $(read_command "$id") in *--pidfile*"$file"*) kill -KILL "$id" ;; esac
  done
  for root in /var/lib/tsswarm/volumes/blocks/*/*/root; do
    umount --lazy "$root" 2>/dev/null || continue
    say "Unmounted a volume. To read it, run: mount -o loop ${root%/root}/image $root"
  done
  for folder in /run/tsswarm/*/blocks/*/; do umount -c --lazy "${folder}fuse" 2>/dev/null || true; done
}

end_processes() {
  [ $# -gt 0 ] || return 0
  kill "$@" 2>/dev/null || true
  waited=0
  for id in "$@"; do
    # A zombie still has a folder in /proc but no `exe` link, so it counts as exited.
    while readlink "/proc/$id/exe" >/dev/null 2>&1; do
      [ $waited -lt $end_seconds ] || fail "process $id does not end: $(read_command "$id")"
      sleep 1
      waited=$((waited + 1))
    done
  done
}

# Calls the given function once for each configuration file that tsswarm installs. These
# files tell systemd-networkd and NetworkManager to ignore the containers' interfaces
# (docs/networking.md), and needrestart to leave the units alone.
each_host_file() {
  "$1" tsswarm-networkd.network /etc/systemd/network/10-tsswarm.network /etc/systemd
  "$1" tsswarm-link.link /etc/systemd/network/10-tsswarm.link /etc/systemd
  "$1" tsswarm-networkmanager.conf /etc/NetworkManager/conf.d/tsswarm.conf /etc/NetworkManager
  "$1" tsswarm-needrestart.conf /etc/needrestart/conf.d/tsswarm.conf /etc/needrestart
}

# Installs a configuration file for another program. Does nothing if that program has no
# configuration folder on this host.
put_host_file() {
  [ -d "$3" ] || return 0
  mkdir -p "${2%/*}"
  install -m 0644 "$here/deploy/host/$1" "$2"
}

remove_host_file() { rm -f "$2"; }

remove_help() {
  rm -f "$share/man/man1/tsswarm.1" "$share"/man/man1/tsswarm-*.1 \
    "$share/bash-completion/completions/tsswarm" "$share/zsh/site-functions/_tsswarm" \
    "$share/fish/vendor_completions.d/tsswarm.fish"
}

# Installs the man pages and shell completions. The previous version's files are removed first,
# because its commands may have been different.
put_help() {
  remove_help
  mkdir -p "$share/man/man1" "$share/bash-completion/completions" "$share/zsh/site-functions" \
    "$share/fish/vendor_completions.d"
  install -m 0644 "$target"/share/man/man1/*.1 "$share/man/man1"
  "$command" completion bash >"$share/bash-completion/completions/tsswarm"
  "$command" completion zsh >"$share/zsh/site-functions/_tsswarm"
  "$command" completion fish >"$share/fish/vendor_completions.d/tsswarm.fish"
}

# Makes sure that the host has the programs. Each argument has the form `PROGRAM:DEBIAN-PACKAGE`.
need() { "$here/deploy/packages.sh" $package_mode "$@"; }

installs_with_apt() { [ $package_mode != --check ] && command -v apt-get >/dev/null 2>&1; }

has_old_haproxy() { PATH=$PATH:/usr/sbin haproxy -v | grep -Eq '^HA-?Proxy version (1\.|2\.[0-5][.-])'; }

# Points the link $2 at $1, without a moment in which the link is missing.
put_link() {
  ln -sfn "$1" "$2.new"
  mv -fT "$2.new" "$2"
}

is_our_docker() { case $(readlink "$docker") in "$prefix"/*) ;; *) return 1 ;; esac; }

has_other_docker() {
  # sudo may have shortened the PATH.
  for folder in $(printf '%s' "$PATH" | tr : ' ') /usr/bin /usr/sbin /snap/bin; do
    [ ! -x "$folder/docker" ] || [ "$folder/docker" -ef "$docker" ] || return 0
  done
  return 1
}

# Docker's clients run `docker` on the host to connect over SSH. The stand-in for it never replaces
# or hides another program of that name.
put_docker() {
  if ! is_our_docker && { [ -e "$docker" ] || [ -L "$docker" ]; }; then
    return 0
  elif has_other_docker; then
    rm -f "$docker"
  else
    put_link "$target/deploy/host/docker" "$docker"
  fi
}

# Removes all versions except the new one, the previous one, and those that a process still uses.
remove_old_versions() {
  kept=$(printf '%s/\n' "$target" "$here" "$(readlink "$prefix/previous")")
  # The readlink of Rust coreutils stops at the first link that it cannot read.
  programs=$(for link in /proc/[0-9]*/exe; do readlink "$link" 2>/dev/null || true; done)
  for folder in "$prefix"/[0-9]*.[0-9]*.[0-9]*; do
    case $kept$programs in *"/${folder##*/}/"*) ;; *) rm -rf "$folder" ;; esac
  done
}

# Starts a name server that answers for the keeper until this script has ended and a keeper is back.
start_stand_in() {
  set -- /run/tsswarm/*/names
  [ -d "$1" ] || return 0
  { "$target/bin/node" "$target/node/keeper/stand-in/main.js" $$ "$@" </dev/null 2>&1 & } |
    timeout 30 head -n 1 | grep . || true
}

# Stops the daemon in a way that lets fenced tasks outlast a slow start.
stop_for_restart() {
  id=$(systemctl show --property MainPID --value tsswarm.service)
  "$target/bin/node" "$target/node/announce-restart/main.js" "$id" $return_seconds </dev/null 2>&1 |
    { read -r _ || true; systemctl stop tsswarm.service || true; grep . || true; }
}

fail_start() {
  say 'The journal of the daemon ends with:' >&2
  journalctl --unit tsswarm.service --lines 15 --output cat --no-pager >&2 || true
  fail "tsswarm $own_version is installed, but $*"
}

# Waits until the API of the unit's daemon answers. systemd restarts a daemon that exits, so the
# daemon gets three attempts.
await_daemon() {
  say 'Waiting for the daemon to answer.'
  for _ in 1 2 3; do
    id=$(systemctl show --property MainPID --value tsswarm.service)
    status=0
    (cd / && "$target/bin/node" "$target/node/await-api/main.js" "$id" $start_seconds) || status=$?
    case $status in
      0) return ;;
      2) fail_start "its daemon does not answer after $start_seconds s. It keeps trying: follow it with 'journalctl -fu tsswarm'" ;;
    esac
    # systemd needs a moment to restart the daemon, and to write its last words to the journal.
    sleep 1
    ! systemctl is-failed --quiet tsswarm.service || break
  done
  fail_start "its daemon exits at its start. Fix the cause above, then run: systemctl restart $units"
}

if [ "$uninstall" = yes ]; then
  if has_systemd; then
    for unit in tsswarm.service tsswarm-keeper.service; do
      systemctl disable --now "$unit" 2>/dev/null || true
      rm -f "/etc/systemd/system/$unit"
    done
    # Remove the slices without stopping them, because that would kill the containers.
    rm -f /etc/systemd/system/tsswarm.slice /etc/systemd/system/tsswarmd.slice
    rm -rf /etc/systemd/system/tsswarm-.slice.d
    systemctl daemon-reload
  fi
  # Stop the daemon before its helper process, the keeper, or the daemon would start a new keeper.
  for kind in daemon keeper; do
    # The ids must be separate arguments, so they are not quoted.
    # shellcheck disable=SC2046
    end_processes $(find_processes $kind)
  done
  end_router
  has_containers=no
  end_containerd
  [ $has_containers = yes ] || { unmount_pools; end_storage; }
  each_host_file remove_host_file
  remove_help
  rm -f "$command"
  ! is_our_docker || rm -f "$docker"
  rm -rf "$prefix"
  say 'Removed tsswarm. Kept: /etc/tsswarm, /var/lib/tsswarm, the group tsswarm, and packages.'
  if [ $has_containers = yes ]; then
    say 'Containers still run, because this node has not left its cluster. To end them, install tsswarm'
    say "again and run 'tsswarm leave --force', or reboot."
  fi
  exit 0
fi

kernel=$(uname -r)
case $kernel in
  [0-4].* | 5.[0-9] | 5.[0-9][!0-9]*)
    fail "this host runs Linux $kernel, but tsswarm needs Linux 5.10 or later: upgrade the kernel"
    ;;
esac

# The bundled Node.js cannot run on a musl-based system. The shell would only report `not found`, so
# this check gives a clearer message.
if ! "$here/bin/node" --version >/dev/null 2>&1 && ls /lib/ld-musl-* >/dev/null 2>&1; then
  fail 'this system has musl instead of glibc (Alpine Linux), which tsswarm does not support: use Debian, Ubuntu, Fedora or Rocky Linux'
fi
need libatomic:libatomic1 || fail 'Node.js needs this library: install it, then run it again'
if [ "$(cat /sys/fs/selinux/enforce 2>/dev/null)" = 1 ] && "$here/bin/node" --version >/dev/null 2>&1 &&
  ! "$here/bin/node" -e '' 2>/dev/null; then
  fail "SELinux does not let Node.js run: see 'SELinux' in deploy/README.md"
fi
# Nodes of earlier releases cannot work beside this one, but their data opens once they are stopped.
for id in $(find_processes daemon); do
  release=$(readlink "/proc/$id/exe") || continue
  format=$(sed -n 's/.*const CLUSTER_VERSION[^=]*= \([0-9]*\).*/\1/p' \
    "${release%/bin/node*}/manager/model/cluster-version.js" 2>/dev/null || true)
  [ "${format:-0}" -ge 7 ] ||
    fail "the running daemon is older than tsswarm 1.0.0, and cannot work beside this release: upgrade the swarm to 1.0.0 first. Or run 'systemctl stop tsswarm' on all hosts with such a daemon, and then install this release on each"
done
version=$("$here/bin/node" -p 'require(process.argv[1]).version' "$here/package.json") ||
  fail "$here is not a release for this processor ($(uname -m)), or this system lacks the library that is named above"

need containerd:containerd containerd-shim-runc-v2:containerd runc:runc \
  nft:nftables ip:iproute2 conntrack:conntrack nsenter:util-linux flock:util-linux \
  groupadd:passwd mount:mount ||
  fail 'install these packages, then run it again'

# After Debian 13, the static program has its own package.
need container-init:tini ||
  { installs_with_apt && need container-init:tini-static; } ||
  say 'Without such a program this host rejects tasks of services with "init: true".'

# One run of apt is much faster than many. If it fails, the calls below install what they can.
if installs_with_apt; then
  need wg:wireguard-tools rsync:rsync btrfs:btrfs-progs restic:restic \
    ssh:openssh-client haproxy:haproxy keepalived:keepalived git:git \
    qemu-storage-daemon:qemu-utils mkfs.ext4:e2fsprogs || true
fi

need wg:wireguard-tools ||
  say 'Without wg this host runs no tasks on encrypted networks.'

{ need haproxy:haproxy && ! has_old_haproxy; } ||
  say 'Without HAProxy 2.6 or later this host serves no routes.'
need keepalived:keepalived ||
  say 'Without keepalived this host cannot hold a floating address.'
need perl:perl-base ||
  say 'Without perl a floating address needs firewalls that allow VRRP.'

need rsync:rsync ||
  say 'Without rsync this host cannot move volumes or keep standbys of them.'
need btrfs:btrfs-progs mkfs.btrfs:btrfs-progs losetup:mount ||
  say 'Without btrfs this host has no volumes with snapshots.'
need qemu-storage-daemon:qemu-utils mkfs.ext4:e2fsprogs perl:perl-base ||
  say 'Without qemu-storage-daemon this host has no volumes with mirrors.'
need restic:restic ||
  say 'Without restic this host cannot back up or restore volumes.'
need ssh:openssh-client ssh-agent:openssh-client ||
  say 'Without ssh this host cannot reach backups over SFTP, or Git repositories over SSH.'
need git:git ||
  say 'Without git this host cannot deploy from a Git repository when it leads the swarm.'

if [ "$(cat /sys/module/apparmor/parameters/enabled 2>/dev/null)" = Y ]; then
  need apparmor_parser:apparmor ||
    say 'Without apparmor_parser this host runs containers without an AppArmor profile.'
fi

getent group tsswarm >/dev/null || groupadd --system tsswarm

# Keep the previously installed version until the last step, so that it still works if this
# installation fails.
target=$prefix/$version
if [ "$here" != "$target" ]; then
  mkdir -p "$prefix"
  rm -rf "$target.new" "$target.old"
  cp -R "$here" "$target.new"
  chown -R root:root "$target.new"
  # Otherwise a power cut in the next half minute leaves the command linked to empty files.
  sync -f "$target.new"
  [ ! -e "$target" ] || mv "$target" "$target.old"
  mv "$target.new" "$target"
  rm -rf "$target.old"
fi
# Node.js caches compiled code in the `compiled` folder to start faster.
mkdir -p "$target/compiled" "${command%/*}"
replaced=$(readlink "$command" || true)
case $replaced in
  "$target/bin/tsswarm") ;;
  "$prefix"/*/bin/tsswarm) put_link "${replaced%/bin/tsswarm}" "$prefix/previous" ;;
esac
put_link "$target/bin/tsswarm" "$command"
# Set the SELinux labels of the installed files, based on their location. With SELinux, systemd
# cannot start a program that has the wrong label.
! command -v restorecon >/dev/null 2>&1 || restorecon -R "$target" "$command" || true
version_line=$("$command" --version) || fail "$command does not start"
own_version=${version_line##* }

mkdir -p /etc/tsswarm /var/lib/tsswarm/images
chmod 0700 /var/lib/tsswarm
[ -e /etc/tsswarm/daemon.json ] ||
  install -m 0644 "$here/deploy/host/daemon.json" /etc/tsswarm/daemon.json
each_host_file put_host_file
put_help
put_docker
remove_old_versions

if has_systemd; then
  for unit in $units tsswarm.slice tsswarmd.slice tsswarm-.slice.d/share.conf; do
    install -D -m 0644 "$here/deploy/systemd/$unit" "/etc/systemd/system/$unit"
    # After a power cut, systemd would take an empty file for a masked unit.
    sync "/etc/systemd/system/$unit"
  done
  systemctl daemon-reload
  udevadm control --reload 2>/dev/null || true
  if [ "$start" = yes ]; then
    # The two units must be separate arguments, so they are not quoted.
    # shellcheck disable=SC2086
    systemctl enable $units >/dev/null 2>&1
    start_stand_in
    # A lost connection must not leave the daemon stopped.
    trap '' HUP INT
    ! ls /run/tsswarm/*/fences/leases.json >/dev/null 2>&1 || stop_for_restart
    # Containers continue during the restart, because the new keeper takes over their pipes and
    # ports (docs/contributing/keeper.md).
    # shellcheck disable=SC2086
    systemctl restart $units ||
      fail "systemd cannot start the units: see 'systemctl status $units'"
    trap - HUP INT
    await_daemon
  fi
fi

say "tsswarm $own_version is installed: $command"
if [ "$(cat /sys/fs/selinux/enforce 2>/dev/null)" = 1 ]; then
  say 'SELinux is enforcing. Containers run without SELinux labels, as with the default settings of Docker.'
  say "If SELinux denies them something, see 'SELinux' in $target/deploy/README.md."
fi
running=$(find_processes daemon)
if has_systemd && [ "$start" = yes ]; then
  say 'The daemon runs (journalctl -u tsswarm). Next: tsswarm init, or tsswarm join.'
elif [ -n "$running" ] && has_systemd; then
  say "The earlier version is still running. Restart it; containers continue meanwhile: systemctl restart $units"
elif [ -n "$running" ]; then
  # Read the running daemon's command line, so that the message can show its flags.
  line=$(read_command "${running%% *}")
  say "The daemon of the earlier installation is still running (process ${running% }). Restart it as root;"
  say 'containers continue meanwhile:'
  say "  kill $running$(find_processes keeper)"
  say "  tsswarm daemon ${line#*/node/main.js }"
else
  say 'Start the daemon as root: tsswarm daemon --config /etc/tsswarm/daemon.json'
fi
