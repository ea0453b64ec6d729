/**
 * Runs the script of a trial in a temporary folder. The two releases and the programs of the host
 * are replaced by fakes.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { CLUSTER_VERSION_FILE } from './archives.ts'
import { formatStart, formatWord, UPLOAD_PREFIX } from './trial-script.ts'

const OLD = '/opt/tsswarm/1.0.0'
const UPLOAD = `${UPLOAD_PREFIX}test`

let root: string

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'tsswarm-trial-'))
  for (const path of ['/run', '/proc/7', '/usr/local/bin', '/etc/systemd/system'])
    mkdirSync(root + path, { recursive: true })
  program(`${OLD}/${CLUSTER_VERSION_FILE}`, 'export const CLUSTER_VERSION = 3')
  program(`${OLD}/deploy/systemd/tsswarm.service`, '')
  program(`${OLD}/deploy/install.sh`, '')
  program(`${UPLOAD}/deploy/install.sh`, formatWord('go'))
  program(
    '/programs/readlink',
    `case $1 in */7/exe) echo ${OLD}/bin/node ;; */8/exe) echo /opt/tsswarm/2.0.0/bin/node ;; *) command -p readlink "$@" ;; esac`,
  )
  program('/programs/journalctl', '')
  // The trial runs in the foreground.
  program('/programs/setsid', 'shift 4; exec "$@"')
})

afterEach(() => rmSync(root, { recursive: true }))

/** Moves all paths that a script changes, and the host's processes, into the temporary folder. */
function relocate(script: string): string {
  return script.replace(/(?<![\w/])\/(?=(?:opt|usr|etc|run)\/|proc\/(?!uptime))/g, `${root}/`)
}

function program(path: string, body: string): void {
  mkdirSync(dirname(root + path), { recursive: true })
  writeFileSync(root + path, `#!/bin/sh\n${relocate(body)}\n`, { mode: 0o755 })
}

function runTrial(): void {
  const times = { timeoutMs: 1_000, monitorMs: 1_000 }
  const script = formatStart({ ...times, upload: UPLOAD, version: '2.0.0', socket: 'none' })
  const env = { PATH: `${root}/programs:${process.env['PATH']}` }
  execFileSync('sh', ['-c', relocate(script)], { env, input: '\n' })
}

test.each([
  [0, 'the node is not healthy after 1 s'],
  [1, 'systemd cannot start the units'],
])('if systemctl start exits with %i, a release is taken back because %s', (status, reason) => {
  program('/programs/systemctl', `case $1 in show) echo 7 ;; start) exit ${status} ;; esac`)

  runTrial()

  expect(readlinkSync(`${root}/run/tsswarm-upgrade/verdict`)).toBe(reason)
  expect(readFileSync(`${root}/run/tsswarm-upgrade/phases`, 'utf8')).toMatch(/\ntaken-back\n$/)
  expect(readlinkSync(`${root}/usr/local/bin/tsswarm`)).toBe(`${root}${OLD}/bin/tsswarm`)
})

test.each([
  [
    'its daemon has exited',
    'case $3$5 in MainPIDtsswarm) [ -e /run/began ] && echo 9 || echo 7 ;; *) echo 7 ;; esac',
  ],
  ['its keeper has exited', 'case $3$5 in MainPIDtsswarm) echo 7 ;; *) echo $$ ;; esac'],
])('a release is taken back because %s', (reason, show) => {
  program('/programs/systemctl', `case $1 in show) ${show} ;; start) touch /run/began ;; esac`)

  runTrial()

  expect(readlinkSync(`${root}/run/tsswarm-upgrade/verdict`)).toBe(reason)
})

test('an installer that hangs is ended', () => {
  program(`${UPLOAD}/deploy/install.sh`, 'exec sleep 600')
  program('/programs/systemctl', 'echo 7')
  program('/programs/timeout', 'shift 2; command -p timeout 1 "$@"')

  runTrial()

  expect(readlinkSync(`${root}/run/tsswarm-upgrade/verdict`)).toMatch(/installer has not ended/)
  expect(readFileSync(`${root}/run/tsswarm-upgrade/phases`, 'utf8')).toMatch(/\ntaken-back\n$/)
})

test.each([
  ['is left alone', '', ''],
  ['is restarted if systemd has started the new release meanwhile', 'touch /run/new', 'start\n'],
])('after a failure before the restart, the daemon %s', (_what, event, starts) => {
  program(`${UPLOAD}/deploy/install.sh`, `${event}\nexit 1`)
  program(
    '/programs/systemctl',
    'case $1 in show) [ -e /run/new ] && echo 8 || echo 7 ;; start) echo start >>/run/starts ;; esac',
  )
  writeFileSync(`${root}/run/starts`, '')

  runTrial()

  expect(readlinkSync(`${root}/run/tsswarm-upgrade/verdict`)).toBe('its installer has failed')
  expect(readFileSync(`${root}/run/starts`, 'utf8')).toBe(starts)
})

test('each restart is announced between the stop and the start, also on the way back', () => {
  program('/opt/tsswarm/2.0.0/node/announce-restart/main.js', '')
  program(
    '/opt/tsswarm/2.0.0/bin/node',
    'echo; until tail -n 1 /run/steps | grep -q stop; do sleep 0.05; done; echo announce $2 $3 >>/run/steps',
  )
  program(
    '/programs/systemctl',
    'case $1$2 in show*) echo 7 ;; stoptsswarm | start*) echo $1 >>/run/steps ;; esac',
  )
  writeFileSync(`${root}/run/steps`, '')

  runTrial()

  expect(readFileSync(`${root}/run/steps`, 'utf8')).toBe('stop\nannounce 7 62\nstart\n'.repeat(2))
})
