#!/bin/sh
# Usage: `packages.sh [--dnf | --check] COMMAND:PACKAGE…`. Installs each Debian package whose
# command is missing. It never removes a package: if apt would remove one, the script prints the apt
# command and lets the user decide. For example, Docker's containerd.io conflicts with Debian's
# containerd. It never adds a repository.
#
# On other distributions, it only prints the equivalent install command. With `--dnf`, it also runs
# that command on Fedora and Rocky Linux. With `--check`, it installs nothing on any system.
#
# The exit code is 0 if all commands are available afterwards, 2 if some are missing and the script
# does not install packages on this system, and 1 otherwise.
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
    # Node.js needs this library.
    libatomic) ldconfig -p | grep 'libatomic\.so\.1' ;;
    *) command -v "$1" ;;
  esac >/dev/null 2>&1
}

# Some commands are in the sbin folders, which are not in every user's PATH.
PATH=$PATH:/usr/sbin:/sbin

mode=
case ${1-} in --dnf | --check) mode=$1 && shift ;; esac

missing=
for pair in "$@"; do
  has "${pair%%:*}" && continue
  case " $missing " in *" ${pair#*:} "*) ;; *) missing="$missing ${pair#*:}" ;; esac
done
missing=${missing# }
[ -n "$missing" ] || exit 0

# Replaces the names of the missing packages with those of another distribution. Each argument has
# the form `DEBIAN=OTHER` and translates one Debian package name. All other names stay.
translate() {
  names=
  for name in $missing; do
    for pair in "$@"; do
      [ "${pair%%=*}" != "$name" ] || name=${pair#*=}
    done
    case "$names " in *" $name "*) ;; *) names="$names $name" ;; esac
  done
  missing=${names# }
}

is_missing() { case " $missing " in *" $1 "*) ;; *) return 1 ;; esac; }

# Says which repositories have the packages that Rocky Linux and its relatives lack.
explain_repositories() {
  [ "$manager" = dnf ] && ! is_fedora || return 0
  if is_missing containerd; then
    echo "This system's own repositories have no containerd. To get it from Docker's repository, run:"
    echo '  dnf install dnf-plugins-core'
    echo '  dnf config-manager --add-repo https://download.docker.com/linux/centos/docker-ce.repo'
    echo '  dnf install containerd.io'
  fi
  for name in tini-static restic btrfs-progs; do
    ! is_missing $name || echo "$name is in the repository EPEL. To add it, run: dnf install epel-release"
  done
}

is_fedora() { [ "$(rpm --eval '%{?fedora}' 2>/dev/null)" != '' ]; }

give_up() {
  explanation=$(explain_repositories)
  fail "$@" ${explanation:+"$explanation"}
}

# apt does not wait for the lock of its lists, which a new cloud server holds for minutes.
update_lists() {
  waited=0
  until said=$(LC_ALL=C apt-get update -qq 2>&1); do
    case $waited:$said in
      0:*'Could not get lock'*) echo 'waiting for another run of apt' ;;
      300:*) echo "$said" && return 1 ;;
      *'Could not get lock'*) ;;
      *) echo "$said" && return 1 ;;
    esac
    sleep 2
    waited=$((waited + 2))
  done
}

# `$missing` is left unquoted below, so that each package name becomes a separate argument.
# shellcheck disable=SC2086
install_with_apt() {
  update_lists || printf 'apt-get update failed, going on with the lists that are there\n' >&2
  # Before QEMU 8, the storage daemon is in another package.
  if is_missing qemu-utils && LC_ALL=C apt-cache policy qemu-utils | grep -q 'Candidate: 1:[0-7]\.'; then
    translate qemu-utils=qemu-system-common
    by_hand="apt-get install --no-install-recommends $missing"
  fi
  plan=$(apt-get install --simulate --no-install-recommends $missing 2>&1) || fail 1 "$plan"
  removals=$(printf '%s\n' "$plan" | sed -n 's/^Remv //p')
  [ -z "$removals" ] ||
    fail 1 "apt would remove packages for $missing:" "$removals" "decide yourself: $by_hand"
  # RUNLEVEL=1 prevents installed packages from starting services on hosts without systemd. A new
  # host often runs its automatic updates, so apt waits for their lock.
  RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
    --no-remove -o Dpkg::Use-Pty=0 -o DPkg::Lock::Timeout=300 $missing
}

# dnf refuses a conflict instead of removing a package, because it does not get `--allowerasing`.
# shellcheck disable=SC2086
install_with_dnf() {
  # Docker's package contains runc, and conflicts with the distribution's package for it.
  if is_missing containerd && ! is_fedora && dnf -y -q list containerd.io >/dev/null 2>&1; then
    translate containerd=containerd.io runc=containerd.io
    by_hand="dnf install $missing"
  fi
  dnf install -y -q --setopt=install_weak_deps=False $missing
}

rpm_names='conntrack=conntrack-tools xz-utils=xz mount=util-linux openssh-client=openssh-clients'
# shellcheck disable=SC2086
if command -v apt-get >/dev/null 2>&1; then
  manager=apt
  by_hand="apt-get install --no-install-recommends $missing"
elif command -v dnf >/dev/null 2>&1; then
  manager=dnf
  translate $rpm_names tini=tini-static iproute2=iproute busybox-static=busybox passwd=shadow-utils \
    qemu-utils=qemu-img perl-base=perl-interpreter libatomic1=libatomic
  by_hand="dnf install $missing"
elif command -v zypper >/dev/null 2>&1; then
  manager=zypper
  translate $rpm_names tini=catatonit apparmor=apparmor-parser passwd=shadow btrfs-progs=btrfsprogs \
    qemu-utils=qemu-img
  by_hand="zypper install $missing"
else
  commands=
  for pair in "$@"; do has "${pair%%:*}" || commands="$commands ${pair%%:*}"; done
  fail 2 "missing programs:$commands" \
    "install them with this system's package manager; Debian has them in: $missing"
fi
case $manager:$mode in
  apt: | apt:--dnf | dnf:--dnf) ;;
  *) give_up 2 "missing: $missing" "as root: $by_hand" ;;
esac
[ "$(id -u)" = 0 ] || fail 1 "missing: $missing" "as root: $by_hand"

# tsswarm runs HAProxy itself, so the unit of a new package is turned off. A unit that existed before
# is the user's.
new_unit=
! is_missing haproxy || systemctl cat haproxy.service >/dev/null 2>&1 || new_unit=haproxy.service

printf 'installing %s\n' "$missing" >&2
"install_with_$manager" >&2 || give_up 1 "installing failed; try: $by_hand"
if [ -n "$new_unit" ]; then
  systemctl disable "$new_unit" >/dev/null 2>&1 || true
  systemctl stop "$new_unit" >/dev/null 2>&1 || true
fi
for pair in "$@"; do
  has "${pair%%:*}" || fail 1 "package ${pair#*:} is installed, but ${pair%%:*} cannot be found"
done
