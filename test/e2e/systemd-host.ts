/**
 * Shell code that starts a real systemd as PID 1 in new namespaces. This systemd loads only the
 * units in /etc/systemd/system and a few empty targets, so none of the test machine's services
 * start. It sees only its own cgroup and cannot change global kernel settings.
 */
import { existsSync, mkdtempSync, readdirSync, rmdirSync } from 'node:fs'
import { join } from 'node:path'

/**
 * Defines two shell functions: `boot` starts systemd in the cgroup `$CGROUP`, and `inside` runs a
 * command in systemd's namespaces. `boot` modifies /etc and /run, so the calling script must run in
 * a mount namespace with private versions of both. `boot again` keeps the installed units.
 * With `$V1_CGROUPS` (`host-cgroups.ts`), the host has the controllers of cgroup v1.
 *
 * At the end of a reboot, systemd only creates the file /run/halted, and the caller then kills it.
 * Its last step on a real host would detach loop devices, which all namespaces share.
 */
export const SYSTEMD_HOST = `
inside() { nsenter --target $systemd --mount --pid --uts --wd=/ -- "$@"; }
boot() {
  [ $# = 1 ] || rm -rf /etc/systemd/system /run/units
  mkdir -p /etc/systemd/system /run/units
  for target in sysinit basic shutdown; do
    printf '[Unit]\\nDefaultDependencies=no\\n' >/run/units/$target.target
  done
  printf '[Unit]\\nAllowIsolate=yes\\n' >/run/units/multi-user.target
  printf '[Unit]\\nDefaultDependencies=no\\nRequires=halted.service\\n' >/run/units/reboot.target
  printf '%s\\n' '[Unit]' DefaultDependencies=no Requires=shutdown.target After=shutdown.target \\
    '[Service]' 'ExecStart=/bin/touch /run/halted' >/run/units/halted.service
  cat /proc/sys/kernel/random/uuid >/run/boot-id
  sh -c 'for each in $CGROUP $V1_CGROUPS; do echo $$ >$each/cgroup.procs; done; exec "$@"' sh \\
    unshare --mount --pid --cgroup --uts --ipc --fork --mount-proc --kill-child sh -ec '
      mount -t sysfs -o ro sysfs /sys
      unified=/sys/fs/cgroup
      if [ -n "$V1_CGROUPS" ]; then
        mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
        for each in $V1_CGROUPS; do
          options=$(basename $(dirname $each) | sed s/^systemd/none,name=systemd/)
          mount --mkdir -t cgroup -o $options cgroup $(dirname $each)
        done
        unified=/sys/fs/cgroup/unified
        mkdir $unified
      fi
      mount -t cgroup2 cgroup2 $unified
      for folder in /proc/sys/*; do
        [ $folder = /proc/sys/net ] || mount --bind -o ro $folder $folder
      done
      mount --bind /run/boot-id /proc/sys/kernel/random/boot_id
      mount --bind /dev/null /dev/console
      mount --make-rshared /
      export container=test SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/systemd/system:/run/systemd/transient:/run/units
      export SYSTEMD_GENERATOR_PATH=/run/none SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/run/none
      exec /lib/systemd/systemd --unit=multi-user.target --log-target=null
    ' >/dev/null 2>&1 &
  until_true test -S /run/systemd/private
  systemd=$(head -n 1 $CGROUP/init.scope/cgroup.procs)
  inside systemctl is-system-running --wait >/dev/null
}
`

/** Creates an empty v2 cgroup and returns its directory. */
export function newCgroup(): string {
  const isUnified = existsSync('/sys/fs/cgroup/cgroup.controllers')
  return mkdtempSync(join('/sys/fs/cgroup', isUnified ? '' : 'unified', 'tsswarm-systemd-'))
}

export function removeCgroupTree(folder: string): void {
  for (const entry of readdirSync(folder, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroupTree(join(folder, entry.name))
  rmdirSync(folder)
}
