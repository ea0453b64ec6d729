/**
 * Runs the CI examples step by step, using the real CLI and the production API. Containers are
 * simulated.
 */
import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { parse } from 'yaml'
import { type Json, listAt, objectAt, textAt, textsAt } from '../lib/json/json.ts'
import { CliSwarm } from './cli-world.ts'

const CLI = join(import.meta.dirname, '../cli')
const EXAMPLES = join(import.meta.dirname, '../deploy/ci')
const LIMIT_MS = 120_000
const run = promisify(execFile)

let folder = ''
let swarm: CliSwarm

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'ci-'))
  swarm = await CliSwarm.start()
  writeFile('1')
  // The examples use `gh` and `curl` to post a comment. Both are replaced with stubs that print
  // their arguments and input.
  for (const name of ['gh', 'curl'])
    writeFileSync(join(folder, name), `#!/bin/sh\necho ${name} "$@"; cat`, { mode: 0o755 })
})

afterEach(async () => {
  await swarm.close()
  rmSync(folder, { recursive: true })
})

function writeFile(version: string): void {
  const web = `{ image: "web:${version}", deploy: { update_config: { monitor: 10ms } } }`
  writeFileSync(join(folder, 'compose.yaml'), `services: { web: ${web} }\n`)
  for (const name of ['CA', 'CERTIFICATE', 'KEY']) writeFileSync(join(folder, name), name)
}

/** Runs the commands in one shell, which stops at the first error. Returns the output. */
async function shell(
  commands: readonly string[],
  variables: NodeJS.ProcessEnv = {},
): Promise<string> {
  const env = {
    PATH: [folder, CLI, process.env['PATH']].join(delimiter),
    TSSWARM_HOST: swarm.host,
    ...variables,
  }
  const { stdout } = await run('sh', ['-ec', commands.join('\n')], { cwd: folder, env })
  return stdout
}

function read(name: string): Json {
  return parse(readFileSync(join(EXAMPLES, name), 'utf8'))
}

test('deploy.sh deploys changes, and does nothing without changes', {
  timeout: LIMIT_MS,
}, async () => {
  const script = `${join(EXAMPLES, 'deploy.sh')} shop`

  const comment = await shell([script], { COMMENT_WITH: 'gh post' })
  expect(comment).toMatch(/gh post\n.*\+ service shop_web/s)
  expect(await shell([script])).toContain('stack shop: revision 1')
  expect(await shell([script])).toBe('stack shop: no changes\n')
  writeFileSync(join(folder, 'compose.yaml'), 'services: { web: { imag: x } }')
  await expect(shell([script])).rejects.toThrow('unknown key "imag"')
})

test('the steps for GitHub Actions', { timeout: LIMIT_MS }, async () => {
  const file = read('github-actions.yaml')
  const env = {
    ...Object.fromEntries(Object.keys(objectAt(file, 'env')).map((name) => [name, 'text'])),
    TSSWARM_HOST: swarm.host,
    TSSWARM_CERT_PATH: join(folder, '.certificates'),
    NUMBER: '7',
  }
  const outputs: string[] = []
  for (const step of listAt(file, 'jobs', 'stack', 'steps'))
    if (textAt(step, 'run') !== '') outputs.push(await shell([textAt(step, 'run')], env))

  expect(outputs[1]).toMatch(/^gh pr comment 7 .*```diff\n.*\+ service shop_web/s)
  expect(outputs[2]).toContain('stack shop: revision 1')
})

test('the jobs for GitLab CI', { timeout: LIMIT_MS }, async () => {
  const file = read('gitlab-ci.yaml')
  const env = {
    CI_PROJECT_DIR: join(folder, 'project'),
    CI_PROJECT_ID: '3',
    CI_MERGE_REQUEST_IID: '7',
    TSSWARM_CA: join(folder, 'CA'),
    TSSWARM_KEY: join(folder, 'KEY'),
    TSSWARM_CERTIFICATE: join(folder, 'CERTIFICATE'),
  }
  const job = (name: string): Promise<string> =>
    shell([...textsAt(file, 'default', 'before_script'), ...textsAt(file, name, 'script')], env)

  await expect(job('plan')).rejects.toMatchObject({
    code: 2,
    stdout: expect.stringMatching(/projects\/3\/merge_requests\/7\/notes\n.*\+ service shop_web/s),
  })
  expect(await job('deploy')).toContain('stack shop: revision 1')
  await shell(textsAt(file, 'default', 'after_script'), env)
  expect(await job('plan')).toContain('```diff\nstack shop: no changes\n```\n')
})
