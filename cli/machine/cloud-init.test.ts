/**
 * Runs the user data of `machine cloud-init` with stand-ins for the programs of Rocky Linux and
 * Fedora. Its installer is the real `packages.sh`. `test/e2e/cloud-init.test.ts` joins a real swarm.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import type { Json } from '../../lib/json/json.ts'
import { quote } from '../../lib/shell/quote.ts'
import { ScriptedDaemon } from '../../test/cli-world.ts'

const PACKAGES = quote(join(import.meta.dirname, '../../deploy/packages.sh'))
const REPLIES: Readonly<Record<string, Json>> = {
  'GET /swarm': { JoinTokens: { Worker: `SWMTKN-1-${'a'.repeat(50)}-${'b'.repeat(25)}` } },
  'GET /info': { SystemTime: '2027-01-01T00:00:00Z' },
  'GET /nodes': [{ ManagerStatus: { Addr: '192.0.2.1:2377' } }],
}

/**
 * Like the real `dnf`, it offers a package or a plugin only after its source has been added. The
 * package NAME provides the command `x-NAME`.
 */
const DNF = `
add() { echo "$1" >>"$HOME/added"; /bin/cp /bin/true "$HOME/x-\${1%.io}"; }
if [ "$1 $2" = 'config-manager --add-repo' ]; then
  [ -e "$HOME/x-dnf-plugins-core" ] && add "\${3##*/}"
  exit
fi
[ ! -e "$HOME/x-docker-ce.repo" ] || OFFERED="$OFFERED containerd.io"
[ ! -e "$HOME/x-epel-release" ] || OFFERED="$OFFERED restic"
for word in "$@"; do
  case $word in -* | list | install) continue ;; esac
  case " $OFFERED " in *" $word "*) ;; *) exit 1 ;; esac
  [ "$1" != install ] || add "$word"
done`

const INSTALLER = `${PACKAGES} --dnf x-containerd:containerd && { ${PACKAGES} --dnf x-restic:restic || :; }`

/** With these stand-ins, the download and the join succeed. */
const PROGRAMS = {
  dnf: DNF,
  rpm: 'case $2 in *"$SYSTEM"*) echo 9 ;; esac',
  id: 'echo 0',
  curl: 'printf 200',
  mktemp: 'echo "$HOME"',
  seq: 'echo 1',
  ...Object.fromEntries(['rm', 'sed', 'tar', 'uname'].map((name) => [name, ''])),
  'tsswarm-1/deploy/install.sh': INSTALLER,
}

type Server = {
  readonly SYSTEM: 'rhel' | 'fedora'
  /** The packages of its own repositories. */
  readonly OFFERED: string
}

/** Returns the output of the user data, and the packages and repositories that it has added. */
async function boot(
  server: Server,
  installed: readonly string[] = [],
): Promise<{ output: string; added: string }> {
  const daemon = await ScriptedDaemon.start(({ call }) => ({ body: REPLIES[call] }))
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-user-data-'))
  onTestFinished(async () => {
    rmSync(folder, { recursive: true })
    await daemon.close()
  })
  mkdirSync(join(folder, 'tsswarm-1/deploy'), { recursive: true })
  writeFileSync(join(folder, 'added'), '')
  for (const [name, body] of [
    ...Object.entries(PROGRAMS),
    ...installed.map((name) => [name, ''] as const),
  ])
    writeFileSync(join(folder, name), `#!/bin/sh\n${body}\n`, { mode: 0o755 })

  const { out } = await daemon.run(['machine', 'cloud-init'])
  const env = { ...server, PATH: folder, HOME: folder }
  const { stdout, stderr } = spawnSync('/bin/sh', ['-c', out], { env, encoding: 'utf8' })
  const added = readFileSync(join(folder, 'added'), 'utf8').trim().replaceAll('\n', ' ')
  return { output: stderr + stdout, added }
}

test.each<[string, Server, string]>([
  [
    'Rocky Linux',
    { SYSTEM: 'rhel', OFFERED: 'dnf-plugins-core epel-release' },
    'dnf-plugins-core docker-ce.repo epel-release containerd.io restic',
  ],
  [
    'a relative without the package of EPEL',
    { SYSTEM: 'rhel', OFFERED: 'dnf-plugins-core' },
    'dnf-plugins-core docker-ce.repo containerd.io',
  ],
  [
    'a relative with its own mirror of the repositories',
    { SYSTEM: 'rhel', OFFERED: 'dnf-plugins-core epel-release containerd.io restic' },
    'containerd.io restic',
  ],
  [
    'Fedora',
    { SYSTEM: 'fedora', OFFERED: 'dnf-plugins-core containerd restic' },
    'containerd restic',
  ],
])('the user data adds only the repositories that %s needs', async (_, server, added) => {
  expect(await boot(server)).toEqual({ output: expect.stringContaining('has joined'), added })
})

test("a server that has containerd does not get Docker's repository", async () => {
  const server = { SYSTEM: 'rhel', OFFERED: 'dnf-plugins-core epel-release' } as const

  const { added } = await boot(server, ['containerd', 'x-containerd'])

  expect(added).toBe('epel-release restic')
})

test('the user data stops with the cause if the repository cannot be added', async () => {
  const { output } = await boot({ SYSTEM: 'rhel', OFFERED: '' })

  expect(output).toMatch(/^tsswarm: Docker's repository .* download\.docker\.com\n$/)
})
