/**
 * Tests that install.sh refuses unsuitable hosts before it changes anything, and that its files
 * survive a power cut. The programs that the script calls are replaced by fakes.
 */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { OLDEST_RELEASE } from '../rules/oldest-version.ts'

let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-install-'))
  for (const name of ['bin', 'deploy', 'programs']) mkdirSync(join(folder, name))
  cpSync(join(import.meta.dirname, 'install.sh'), join(folder, 'deploy', 'install.sh'))
  program('deploy/packages.sh', 'exit 0')
  program('programs/id', 'echo 0')
  program(
    'programs/uname',
    'case $1 in -s) echo Linux ;; -r) echo $KERNEL ;; *) echo riscv64 ;; esac',
  )
  // Simulates a release built for a different CPU or C library, so that its Node.js binary cannot
  // run.
  program('bin/node', 'exit 126')
})

afterEach(() => {
  rmSync(folder, { recursive: true })
})

function program(path: string, body: string): void {
  writeFileSync(join(folder, path), `#!/bin/sh\n${body}\n`)
  chmodSync(join(folder, path), 0o755)
}

test.each([
  ['with musl', '6.1.0', 0, 'this system has musl instead of glibc (Alpine Linux)'],
  ['with another processor', '5.10.0-28', 2, 'is not a release for this processor (riscv64)'],
  ['with another processor and Linux 10', '10.0.1', 2, 'is not a release for this processor'],
  ['with Linux 5.9', '5.9.16', 2, 'runs Linux 5.9.16, but tsswarm needs Linux 5.10 or later'],
  ['with Linux 4.18', '4.18.0-553.el8', 2, 'needs Linux 5.10 or later'],
])('install.sh refuses a system %s and says why', (_what, kernel, lsStatus, reason) => {
  // Fake `ls`, which install.sh runs to check whether musl's dynamic loader exists.
  program('programs/ls', `exit ${lsStatus}`)
  const env = { PATH: `${join(folder, 'programs')}:${process.env['PATH']}`, KERNEL: kernel }

  const { status, stderr } = spawnSync('sh', [join(folder, 'deploy', 'install.sh')], {
    env,
    encoding: 'utf8',
  })

  expect(status).toBe(1)
  expect(stderr).toContain(reason)
})

test.each([
  [OLDEST_RELEASE.clusterVersion - 1, `older than tsswarm ${OLDEST_RELEASE.name}`],
  [OLDEST_RELEASE.clusterVersion, 'is not a release for this processor'],
])('beside a daemon of version %d, install.sh stops at "%s"', async (version, reason) => {
  const script = join(folder, 'deploy', 'install.sh')
  const text = readFileSync(script, 'utf8')
  writeFileSync(script, text.replace('prefix=/opt/tsswarm', `prefix=${folder}/opt`))
  const release = join(folder, 'opt', 'running')
  mkdirSync(join(release, 'manager', 'model'), { recursive: true })
  const source = `export const CLUSTER_VERSION = ${version}\n`
  writeFileSync(join(release, 'manager', 'model', 'cluster-version.js'), source)
  cpSync(realpathSync('/bin/sh'), join(release, 'bin', 'node'))
  const daemon = spawn(join(release, 'bin', 'node'), [
    '-c',
    'read _',
    `${release}/node/main.js`,
    'x',
  ])
  onTestFinished(() => void daemon.kill())
  await once(daemon, 'spawn')
  program('programs/ls', 'exit 2')
  const env = { PATH: `${join(folder, 'programs')}:${process.env['PATH']}`, KERNEL: '6.1.0' }

  expect(spawnSync('sh', [script], { env, encoding: 'utf8' }).stderr).toContain(reason)
})

test('install.sh writes the release to the disk before it links it, and the units afterwards', () => {
  const root = mkdtempSync(join(tmpdir(), 'tsswarm-root-'))
  onTestFinished(() => rmSync(root, { recursive: true }))
  const script = join(folder, 'deploy', 'install.sh')
  const hostFolder = /(?<=[ ="])\/(?=(?:opt|usr|etc|var|run)\b)/g
  writeFileSync(script, readFileSync(script, 'utf8').replace(hostFolder, `${root}/`))
  for (const name of ['host', 'systemd'])
    cpSync(join(import.meta.dirname, name), join(folder, 'deploy', name), { recursive: true })
  for (const path of [
    `${root}/run/systemd/system`,
    `${root}/etc/systemd/system`,
    `${folder}/share/man/man1`,
  ])
    mkdirSync(path, { recursive: true })
  for (const name of ['chown', 'getent', 'haproxy', 'restorecon', 'systemctl', 'udevadm'])
    program(`programs/${name}`, '')
  for (const path of ['bin/tsswarm', 'deploy/packages.sh', 'share/man/man1/tsswarm.1'])
    program(path, '')
  program('bin/node', 'echo 1.0.0')
  program(
    'programs/sync',
    `[ -L ${root}/usr/local/bin/tsswarm ] && echo "after: $*" || echo "before: $*"`,
  )
  const env = { PATH: `${join(folder, 'programs')}:${process.env['PATH']}`, KERNEL: '6.1.0' }

  const { status, stdout, stderr } = spawnSync('sh', [script, '--no-start'], {
    env,
    encoding: 'utf8',
  })

  expect(status, stderr).toBe(0)
  expect(stdout.replaceAll(root, '').match(/^(?:before|after): .*/gm)).toEqual([
    'before: -f /opt/tsswarm/1.0.0.new',
    'after: /etc/systemd/system/tsswarm-keeper.service',
    'after: /etc/systemd/system/tsswarm.service',
    'after: /etc/systemd/system/tsswarm.slice',
    'after: /etc/systemd/system/tsswarmd.slice',
    'after: /etc/systemd/system/tsswarm-.slice.d/share.conf',
  ])
})
