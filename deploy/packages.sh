#!/bin/sh
# Usage: `packages.sh COMMAND:PACKAGE…`. Installs each Debian package whose command is missing. It
# never removes a package: if apt would remove one, the script prints the apt command and lets the
# user decide. For example, Docker's containerd.io conflicts with Debian's containerd. On other
# distributions, it only prints the equivalent install command.
#
# The exit code is 0 if all commands are available afterwards, 2 if some are missing and there is no
# apt, and 1 otherwise.
set -eu

fail() {
  status=$1
  shift
  printf '%s\n' "$@" >&2
  exit "$status"
}

has() {
  case $1 in
    # The quickstart builds its image from busybox, so busybox must include httpd and be statically
    # linked.
    busybox) [ -x /bin/busybox ] && busybox --list | grep -qx httpd ;;
    # Any small init program that can run as a container's PID 1 will do, such as Debian's `tini`.
    container-init)
      command -v docker-init || command -v tini-static || command -v catatonit ||
        [ -x /usr/libexec/docker/docker-init ] || [ -x /usr/libexec/podman/catatonit ]
      ;;
    # This package provides a module for Debian's Python rather than a command, so the check imports
    # the module.
    python3-docker) /usr/bin/python3 -c 'import docker' ;;
    # This package provides an rsyslog module rather than a command, so the check looks for the
    # module's file.
    rsyslog-gnutls) ls /usr/lib/*/rsyslog/lmnsd_gtls.so ;;
    *) command -v "$1" ;;
  esac >/dev/null 2>&1
}

# Some commands are in the sbin folders, which are not in every user's PATH.
PATH=$PATH:/usr/sbin:/sbin

missing=
for pair in "$@"; do
  has "${pair%%:*}" && continue
  case " $missing " in *" ${pair#*:} "*) ;; *) missing="$missing ${pair#*:}" ;; esac
done
missing=${missing# }
[ -n "$missing" ] || exit 0

# The variable is left unquoted below, so that each package name becomes a separate argument.
by_hand="apt-get install --no-install-recommends $missing"

# Prints the names that another distribution uses for the missing packages. Each argument has the
# form `DEBIAN=OTHER` and translates one Debian package name. All other names are printed unchanged.
translate() {
  names=
  for name in $missing; do
    for pair in "$@"; do
      [ "${pair%%=*}" != "$name" ] || name=${pair#*=}
    done
    names="$names $name"
  done
  printf '%s' "${names# }"
}

if ! command -v apt-get >/dev/null 2>&1; then
  common='conntrack=conntrack-tools xz-utils=xz tini=catatonit tini-static=catatonit mount=util-linux'
  if command -v dnf >/dev/null 2>&1; then
    # shellcheck disable=SC2086
    names=$(translate $common iproute2=iproute busybox-static=busybox passwd=shadow-utils \
      openssh-client=openssh-clients)
    case " $names " in
      *' containerd '*) hint="RHEL has no containerd: add Docker's repository and install containerd.io" ;;
      *) hint= ;;
    esac
    fail 2 "missing: $names" "as root: dnf install $names" ${hint:+"$hint"}
  fi
  if command -v zypper >/dev/null 2>&1; then
    # shellcheck disable=SC2086
    names=$(translate $common apparmor=apparmor-parser passwd=shadow btrfs-progs=btrfsprogs \
      openssh-client=openssh-clients)
    fail 2 "missing: $names" "as root: zypper install $names"
  fi
  fail 2 "missing: $missing" "install these with this system's package manager"
fi
[ "$(id -u)" = 0 ] || fail 1 "missing: $missing" "as root: $by_hand"

# tsswarm runs HAProxy itself, so the unit of a new package is turned off. A unit that existed before
# is the user's.
new_unit=
case " $missing " in
  *' haproxy '*) systemctl cat haproxy.service >/dev/null 2>&1 || new_unit=haproxy.service ;;
esac

printf 'installing %s\n' "$missing" >&2
apt-get update -qq || printf 'apt-get update failed, going on with the lists that are there\n' >&2
# shellcheck disable=SC2086
plan=$(apt-get install --simulate --no-install-recommends $missing 2>&1) || fail 1 "$plan"
removals=$(printf '%s\n' "$plan" | sed -n 's/^Remv //p')
[ -z "$removals" ] ||
  fail 1 "apt would remove packages for $missing:" "$removals" "decide yourself: $by_hand"
# RUNLEVEL=1 prevents installed packages from starting services on hosts without systemd.
# shellcheck disable=SC2086
RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
  --no-remove -o Dpkg::Use-Pty=0 $missing >&2 || fail 1 "installing failed; try: $by_hand"
if [ -n "$new_unit" ]; then
  systemctl disable "$new_unit" >/dev/null 2>&1 || true
  systemctl stop "$new_unit" >/dev/null 2>&1 || true
fi
for pair in "$@"; do
  has "${pair%%:*}" || fail 1 "package ${pair#*:} is installed, but ${pair%%:*} cannot be found"
done
