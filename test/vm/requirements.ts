/** Lists what a machine needs to run the tests in virtual machines. */

/** The commands, and the Debian packages that contain them. */
export const VM_COMMANDS: readonly string[] = [
  'qemu-system-x86_64:qemu-system-x86',
  'mmdebstrap:mmdebstrap',
  'mke2fs:e2fsprogs',
  'setpriv:util-linux',
]

/** Returns the reason why the virtual machines cannot be built here, or undefined if they can. */
export function findVmObstacle(): string | undefined {
  if (process.platform !== 'linux' || process.arch !== 'x64')
    return 'it installs Debian for x64, so it needs Linux on x64'
  return process.getuid?.() === 0 ? undefined : 'it installs Debian in a folder, so it needs root'
}
