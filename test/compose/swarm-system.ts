/**
 * Runs the stories with `tsswarm stack deploy` on one host. The host has no default route, like the
 * Docker Engine in `compose-system.ts`.
 */
import { execFile, execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import { run } from '../../cli/run.ts'
import { type CliResult, type Host, TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { formatOciArchive } from '../../deploy/quickstart/image.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { asJson, asList, openCluster } from '../e2e/cluster.ts'
import { buildImages } from './images.ts'
import type { Project, System } from './play.ts'

const ENDED: ReadonlySet<unknown> = new Set(['complete', 'failed', 'shutdown', 'rejected'])

/** `number` is that of the test cluster. */
export async function openSwarm(number: number): Promise<System> {
  const prepare = async ({ netns, stateDirectory }: Host): Promise<void> => {
    execFileSync('ip', ['-n', netns, 'route', 'delete', 'default'])
    writeFileSync(
      join(stateDirectory, '..', 'images', 'probes.tar'),
      formatOciArchive(buildImages()),
    )
  }
  // A stale start-up cache is rebuilt now, because the daemon has little time for its start.
  await promisify(execFile)(TSSWARM, ['--version'])
  const cluster = await openCluster(number, { hosts: 1, managers: 1, prepare })
  const host = cluster.host(1)

  const listRunning = async ({ name }: Project): Promise<readonly string[] | undefined> => {
    const filters = encodeURIComponent(JSON.stringify({ label: [`${STACK_LABEL}=${name}`] }))
    const list = async (kind: string) =>
      asList(await cluster.insist(host, 'GET', `/${kind}?filters=${filters}`))
    const services = await list('services')
    // The tasks of a removed stack are not listed, although its containers may still run.
    if (services.length === 0) return (await list('containers/json')).length === 0 ? [] : undefined
    const running: string[] = []
    for (const { Status, DesiredState, ServiceID } of await list('tasks')) {
      const state = asJson(Status)['State']
      if (ENDED.has(state) && DesiredState !== 'running') continue
      if (state !== 'running' || DesiredState !== 'running') return undefined
      const spec = asJson(services.find(({ ID }) => ID === ServiceID)?.['Spec'])
      running.push(String(spec['Name']).slice(name.length + 1))
    }
    return running
  }

  return {
    folder: cluster.state.place.folder,
    namespace: () => `/run/netns/${host.netns}`,
    deploy: ({ name, file, env }) =>
      tsswarm(host, ['stack', 'deploy', '--quiet', '--timeout', '3m', '-f', file, name], env),
    remove: ({ name }) => tsswarm(host, ['stack', 'rm', '--yes', name]),
    listRunning,
    reboot: async () => {
      cluster.cutPower(host)
      await cluster.start(host)
    },
    close: async () => cluster.close(),
  }
}

/** Runs the command in this process, because its start would cost more than the deployment. */
async function tsswarm(
  host: Host,
  args: readonly string[],
  env: Project['env'] = {},
): Promise<CliResult> {
  let output = ''
  const write = (text: string): void => {
    output += text
  }
  const exitCode = await run(args, {
    env: { ...env, TSSWARM_HOST: `unix://${host.socket}` },
    stdin: Readable.from([]),
    isStdinTty: false,
    terminal: undefined,
    columns: undefined,
    write,
    writeBytes: async (_stream, data) => write(Buffer.from(data).toString()),
    print: (line) => write(`${line}\n`),
    warn: (line) => write(`${line}\n`),
    nowMs: Date.now,
    sleep: (ms, signal) => setTimeout(ms, undefined, { signal }).catch(() => undefined),
    onInterrupt: () => () => undefined,
    onSignal: () => () => undefined,
  })
  return { exitCode, stdout: output, stderr: '' }
}
