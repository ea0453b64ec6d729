/** Tests packages.sh with a fake apt-get and a fake dnf that record their arguments. */
import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'

const SCRIPT = join(import.meta.dirname, 'packages.sh')
let bin: string

beforeEach(() => {
  bin = mkdtempSync(join(tmpdir(), 'tsswarm-packages-'))
  for (const name of ['sed', 'touch', 'chmod']) symlinkSync(which(name), join(bin, name))
  command('id', 'echo 0')
})

afterEach(() => {
  rmSync(bin, { recursive: true })
})

function which(name: string): string {
  return spawnSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).stdout.trim()
}

function command(name: string, body: string): void {
  writeFileSync(join(bin, name), `#!/bin/sh\n${body}\n`)
  chmodSync(join(bin, name), 0o755)
}

/**
 * Creates a fake `apt-get`. With `--simulate`, it prints `plan`. Otherwise it installs the given
 * packages, where package `p-NAME` provides the command `NAME`.
 */
function apt(plan: string): void {
  command(
    'apt-get',
    `echo "$*" >> ${bin}/log
case " $* " in *" --simulate "*) echo "${plan}"; exit 0 ;; esac
for word in "$@"; do
  case $word in p-*) touch ${bin}/"\${word#p-}"; chmod 755 ${bin}/"\${word#p-}" ;; esac
done`,
  )
}

function run(...pairs: readonly string[]): { status: number | null; stderr: string; log: string } {
  const { status, stderr } = spawnSync('/bin/sh', [SCRIPT, ...pairs], {
    env: { PATH: bin },
    encoding: 'utf8',
  })
  const log = join(bin, 'log')
  return { status, stderr, log: existsSync(log) ? readFileSync(log, 'utf8') : '' }
}

test('packages.sh does not call apt when every command exists', () => {
  apt('')
  command('x-one', '')

  expect(run('x-one:p-x-one')).toMatchObject({ status: 0, log: '' })
})

test('packages.sh installs only missing packages, each once', () => {
  apt('Inst p-x-two')
  command('x-one', '')

  const { status, log } = run('x-one:p-x-one', 'x-two:p-x-two', 'x-two:p-x-two')

  expect(status).toBe(0)
  const lines = log.trim().split('\n')
  expect(lines).toHaveLength(3)
  expect(lines[2]).toMatch(/^install -y .*--no-install-recommends --no-remove .* p-x-two$/)
})

test.each([
  ['turns off the unit of a new HAProxy', 1, ['disable haproxy.service', 'stop haproxy.service']],
  ['leaves a unit of HAProxy alone that existed before', 0, []],
])('packages.sh %s', (_, catStatus, calls) => {
  apt('')
  command('systemctl', `[ $1 != cat ] || exit ${catStatus}; echo "$*" >> ${bin}/log`)

  const { log } = run('x-one:p-x-one', 'x-one:haproxy')

  expect(log.split('\n').filter((line) => line.endsWith('.service'))).toEqual(calls)
})

test('packages.sh stops if apt would remove a package, and explains the choice', () => {
  apt('Remv theirs [1.0]')

  const { status, stderr, log } = run('x-two:p-x-two')

  expect(status).toBe(1)
  expect(stderr).toContain('theirs [1.0]')
  expect(stderr).toContain('apt-get install --no-install-recommends p-x-two')
  expect(log).not.toContain('install -y')
})

test('packages.sh lists the missing commands if it cannot install anything', () => {
  expect(run('x-two:p-x-two')).toMatchObject({
    status: 2,
    stderr: expect.stringMatching(/^missing programs: x-two\n.*Debian has them in: p-x-two\n$/),
  })

  apt('')
  command('id', 'echo 1000')
  const { status, stderr } = run('x-two:p-x-two')
  expect(status).toBe(1)
  expect(stderr).toContain('as root: apt-get install --no-install-recommends p-x-two')
})

test('packages.sh notices a package without the expected command', () => {
  apt('Inst p-other')

  const { status, stderr } = run('x-two:p-other')

  expect(status).toBe(1)
  expect(stderr).toContain('x-two cannot be found')
})

test.each([
  ['dnf', 'iproute conntrack-tools runc tini-static'],
  ['zypper', 'iproute2 conntrack-tools runc catatonit'],
])('packages.sh names the packages of distributions with %s', (manager, packages) => {
  command(manager, 'exit 1')
  command('rpm', 'echo 42')

  const pairs = ['x-ip:iproute2', 'x-track:conntrack', 'x-run:runc', 'x-init:tini']
  const { status, stderr } = run(...pairs)

  expect(status).toBe(2)
  expect(stderr).toBe(`missing: ${packages}\nas root: ${manager} install ${packages}\n`)
})

test('packages.sh names the optional packages of openSUSE', () => {
  command('zypper', 'exit 1')

  const { stderr } = run('x-wg:wireguard-tools', 'x-parser:apparmor')

  expect(stderr).toContain('zypper install wireguard-tools apparmor-parser\n')
})

test('packages.sh --check names the missing packages, and does not run apt', () => {
  apt('')

  expect(run('--check', 'x-two:p-x-two')).toEqual({
    status: 2,
    stderr: 'missing: p-x-two\nas root: apt-get install --no-install-recommends p-x-two\n',
    log: '',
  })
})

/**
 * Creates a fake `dnf` whose repositories have the given packages. Like the real one, it installs
 * nothing if one package is unknown. A successful installation provides the command `x-one`.
 */
function dnf(system: 'fedora' | 'rocky', packages: string): void {
  command('rpm', system === 'fedora' ? 'echo 42' : 'echo')
  command(
    'dnf',
    `echo "$*" >> ${bin}/log
for word in "$@"; do
  case $word in -* | list | install) continue ;; esac
  case " ${packages} " in *" $word "*) ;; *) exit 1 ;; esac
done
[ $1 != install ] || { touch ${bin}/x-one; chmod 755 ${bin}/x-one; }`,
  )
}

test.each([
  ['fedora', 'containerd runc iproute shadow-utils'],
  ['rocky', 'containerd.io iproute shadow-utils'],
] as const)('packages.sh --dnf installs the packages of %s', (system, packages) => {
  dnf(system, packages)

  const pairs = ['containerd', 'runc', 'iproute2', 'passwd'].map((name) => `x-one:${name}`)
  const { status, log } = run('--dnf', ...pairs)

  expect(status).toBe(0)
  expect(log.trim().split('\n').at(-1)).toBe(
    `install -y -q --setopt=install_weak_deps=False ${packages}`,
  )
})

test.each([
  ['containerd', /config-manager --add-repo \S+docker-ce\.repo\n {2}dnf install containerd\.io/],
  ['restic', /restic is in the repository EPEL.*dnf install epel-release/],
])('packages.sh --dnf adds no repository for %s on Rocky Linux, but says how', (name, hint) => {
  dnf('rocky', 'epel-release dnf-plugins-core')

  const { status, stderr, log } = run('--dnf', `x-one:${name}`)

  expect(status).toBe(1)
  expect(stderr).toMatch(hint)
  expect(log).not.toMatch(/config-manager|epel/)
})

test.each(['docker-init', 'tini-static', 'catatonit'])(
  'packages.sh accepts %s as the init of containers',
  (name) => {
    apt('')
    command(name, '')

    expect(run('container-init:p-tini')).toMatchObject({ status: 0, log: '' })
  },
)

test('the update of the lists waits for another run of apt', () => {
  command('sleep', `touch ${bin}/free`)
  command(
    'apt-get',
    `cd ${bin}; case $1 in
update) [ -e free ] || { echo 'E: Could not get lock /var/lib/apt/lists/lock' >&2; exit 100; }; touch lists ;;
*) [ -e lists ] && touch a && chmod 755 a ;; esac`,
  )

  const { status, stderr } = spawnSync('/bin/sh', [SCRIPT, 'a:p-a'], {
    env: { PATH: bin },
    encoding: 'utf8',
  })

  expect([status, stderr]).toEqual([0, expect.stringContaining('waiting for another run')])
})
