/** Frees the room that files have allocated but never written, as `fallocate` leaves it. Their contents stay the same. */
import { type Commands, runCommand } from '../../volumes/commands.ts'

const FALLOCATE = process.arch === 'arm64' ? 47 : 285

/**
 * Node.js can neither find holes nor punch them. The lease is granted only if no other process has the
 * file open, and it ends when another one waits to open it. So nobody writes to a hole before it is punched.
 * `truncate` frees the room beyond the file's end.
 */
const RELEASE = `use Fcntl; use IO::Handle; $SIG{IO} = 'IGNORE';
($F_SETLEASE, $F_GETLEASE, $SEEK_DATA, $SEEK_HOLE, $PUNCH_HOLE) = (1024, 1025, 3, 4, 3);
sub isAlone { fcntl($_[0], $F_GETLEASE, 0) == F_WRLCK }
FILE: for (@ARGV) {
  next if (lstat)[12] < 128;
  sysopen my $file, $_, O_RDWR | O_NOFOLLOW | O_NONBLOCK or next;
  fcntl $file, $F_SETLEASE, F_WRLCK and $file->sync or next;
  my ($size, $blocks, $at, $written, @holes) = ((stat $file)[7, 12], 0, 0);
  while ($at < $size) {
    my $hole = sysseek $file, $at, $SEEK_HOLE or next FILE;
    $written += $hole - $at;
    $at = sysseek($file, $hole, $SEEK_DATA) || ($!{ENXIO} ? $size : next FILE);
    push @holes, [$hole + 0, $at - $hole] if $at > $hole
  }
  next if $blocks * 512 - $written < 65536;
  for (@holes) { isAlone($file) and syscall ${FALLOCATE}, fileno $file, $PUNCH_HOLE, @$_ }
  isAlone($file) and truncate $file, $size
}`

/** Leaves out the files that are open. */
export async function releaseUnwritten(host: Commands, folder: string): Promise<void> {
  const each = ['-exec', 'perl', '-e', RELEASE, '{}', '+']
  await runCommand(host, ['find', `${folder}/`, '-xdev', '-type', 'f', ...each], {
    writes: [folder],
  })
}
