/** Enforces that the daemon starts a program that handles users' files only through `sandboxed`. */
import { expect, test } from 'vitest'
import { isUnder, listSources, type Source } from './source-files.ts'

/** A command that begins with such a program, or a script that runs one. */
const HANDLER =
  /(?:\[\s*|'sh', )'(?:restic|rsync|tar|git|ssh|cp|mv|cat|xz|bzip2|zstd|gzip|unzip|chown|chmod|rm|du|find)',|'btrfs', '(?:send|receive)'|\bexec (?:restic|rsync|tar|git|cp)\b/
const UNGUARDED_START = /[pP]rograms\s*\.start\((?!\s*sandboxed\(|\['restic', 'version'\])/
const UNGUARDED_RUN = /(?:\.run\(|runCommand\([\w.#]+,)\s*\[\s*'(?:restic|rsync|tar|git|ssh|cp)'/

/** The files that break the letter of the rule. */
const EXCEPTIONS: Readonly<Record<string, string>> = {
  'engine/builds/sources.ts': 'its callers put the command into a sandbox',
  'engine/containers/forward/task-ports.ts': 'its worker opens no file of a user',
  'engine/volumes/blocks/link-connection.ts': 'it watches a socket, and opens no file of a user',
  'engine/volumes/checkpoints/remote-file.ts': 'it moves blocks, and opens no file of a user',
  'engine/volumes/checkpoints/write-hold.ts': 'it opens only the top folder of a volume',
  'engine/volumes/data/download.ts': 'transfer-programs.ts puts the command into a sandbox',
  'engine/volumes/data/sender.ts': 'the same holds here',
  'node/host/kernel-view.ts': "it reads only the kernel's settings",
  'node/logins/credential-helper.ts': "an administrator's helper needs the host's credentials",
}

function isBreach({ text }: Pick<Source, 'text'>): boolean {
  return (
    UNGUARDED_START.test(text) ||
    UNGUARDED_RUN.test(text) ||
    (HANDLER.test(text) && !/sandboxed\(|\], \{\s+writes: /.test(text))
  )
}

test.each([
  "const argv = ['tar', '-x']",
  "const argv = ['btrfs', 'receive', folder]",
  "await runCommand(host, ['rm', '-rf', folder])",
  'await programs.start(argv, options)',
  "sandboxed(argv, {}); host.run(['cp', from, to])",
])('the rule refuses %s', (text) => {
  expect(isBreach({ text })).toBe(true)
})

test("programs that handle users' files run in a sandbox", () => {
  const sources = listSources().filter(
    ({ path }) =>
      ['engine', 'node', 'api'].some((top) => isUnder(path, top)) && !path.endsWith('.test.ts'),
  )

  expect(sources.filter(isBreach).map(({ path }) => path)).toEqual(Object.keys(EXCEPTIONS))
})
