/**
 * Holds all writes to a mounted block file, with everything synced that was written before. The
 * program that does so lets them go on after a time limit, also if the daemon dies or hangs.
 */
import { join } from 'node:path'
import { SECOND_MS } from '../../../lib/clock.ts'
import { refusal } from '../../../lib/errors.ts'
import type { Programs } from '../../runtime/programs.ts'
import { newReader } from '../blocks/bitmap-reader.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import type { Commands } from '../commands.ts'
import { FSYNC } from './remote-file.ts'

/** Lets the writes go on. Returns whether they were held until now. It may be called again. */
export type Release = () => Promise<boolean>

export const HOLD_MS_MAX: number = 2 * SECOND_MS

const [FIFREEZE, FITHAW] = ['0xC0045877', '0xC0045878']
/**
 * The child leaves the process group, which dies with the daemon. It thaws through its open folder,
 * which works even if the file system was unmounted meanwhile.
 */
const HOLD = `if (fork) { wait; exit $? >> 8 } setpgrp 0, 0; $SIG{$_} = "IGNORE" for qw(PIPE TERM HUP);
open D, "<", $ARGV[0] and ioctl D, ${FIFREEZE}, 0 or die "$!\\n"; syswrite STDOUT, "f";
vec($input, 0, 1) = 1; $isAsked = select $input, undef, undef, $ARGV[1];
ioctl D, ${FITHAW}, 0; syswrite STDOUT, $isAsked > 0 ? "y" : "n"`
const THAW = `open D, "<", $ARGV[0] and ioctl D, ${FITHAW}, 0`
/**
 * Replaces a block if it still has the contents that were judged. The file system is frozen from the
 * comparison to the write, so no newer write is lost. So this has no time limit.
 */
const REPLACE = `if (fork) { wait; exit $? >> 8 } setpgrp 0, 0; $SIG{$_} = "IGNORE" for qw(PIPE TERM HUP);
($folder, $path, $at, $n) = @ARGV; read(STDIN, $old, $n) == $n && read(STDIN, $new, $n) == $n or exit 1;
sub has { open F, "+<", $path and sysseek F, $at, 0 and sysread F, $found, $n and $found eq $_[0] }
open D, "<", $folder and ioctl D, ${FIFREEZE}, 0 or die "$!\\n";
$isDone = has($old) && sysseek(F, $at, 0) && syswrite(F, $new) == $n && syscall(${FSYNC}, fileno F) == 0 && has($new);
ioctl D, ${FITHAW}, 0; syswrite STDOUT, $isDone ? "y" : "n"`

/** All three programs open the folder of the data. Without the mount it is missing, so the node's own disk is safe. */
export async function holdWrites(
  { programs, host }: { readonly programs: Programs; readonly host: Commands },
  file: BlockFile,
): Promise<Release> {
  const abort = new AbortController()
  const argv = ['perl', '-e', HOLD, file.data, String(HOLD_MS_MAX / SECOND_MS)]
  const { io, ended } = await programs.start(argv, abort)
  const read = newReader(io[Symbol.asyncIterator]())
  const end = async (): Promise<string> => {
    const answer = await read(1).then(String, () => '')
    if (answer === '') await thaw(host, file)
    abort.abort()
    return answer
  }
  if ((await read(1).catch(() => undefined)) === undefined) {
    await end()
    throw refusal(`its writes could not be held: ${(await ended).stderr.trim()}`, 'unavailable')
  }
  const ending = end()
  return async () => {
    if (io.writable) io.write('.')
    return (await ending) === 'y'
  }
}

/** Writes through the front, and so to both sides. Returns false if the block is no longer as it was found. */
export async function replaceBlock(
  programs: Programs,
  file: BlockFile,
  { offset, found, right }: { readonly offset: number } & Record<'found' | 'right', Buffer>,
): Promise<boolean> {
  const abort = new AbortController()
  const place = [join(file.run, 'fuse'), String(offset), String(right.length)]
  const { io, ended } = await programs.start(['perl', '-e', REPLACE, file.data, ...place], abort)
  io.write(Buffer.concat([found, right]))
  const answer = await newReader(io[Symbol.asyncIterator]())(1).then(String, () => '')
  abort.abort()
  if (answer !== '') return answer === 'y'
  throw refusal(`a block could not be repaired: ${(await ended).stderr.trim()}`, 'unavailable')
}

/** Lets the writes go on if the program that held them was killed. */
export async function thaw(host: Commands, file: BlockFile): Promise<void> {
  await host.run(['perl', '-e', THAW, file.data]).catch(() => undefined)
}
