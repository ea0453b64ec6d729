/**
 * Deploys versions of a site in each of the seven ways, on a swarm of one host. It runs the registry
 * and the Git server that they need. `failed-deployments.test.ts` compares their verdicts.
 */
import { execFile, spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio'
import { vi } from 'vitest'
import { mustTsswarm, TSSWARM, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { buildImage, busyboxLayer, pushImage } from '../../deploy/quickstart/image.ts'
import { GIT_TOKEN, GitRepository, startGitServer } from '../git-server.ts'
import { openAgent } from '../mcp-agent.ts'
import type { Cluster } from './cluster.ts'

/** The daemon needs no certificate for a registry on its own host. */
const REGISTRY = '127.0.0.1:5000'
const AGENT_MS = 900_000

/** What a command has said that waits for the verdict. */
export type Report = { readonly hasFailed: boolean; readonly text: string }

export type Way = {
  /** Where the verdict is stored. */
  readonly kind: 'stacks' | 'services'
  /** Creates the service `NAME_app` with the route `NAME.test`. The default is `deploy`. */
  readonly create?: (name: string, version: string) => Promise<Report>
  /** Returns nothing if the way does not wait. */
  readonly deploy: (name: string, version: string) => Promise<Report | undefined>
}

export type Ways = { readonly ways: Readonly<Record<string, Way>>; readonly close: () => void }

/** Each version's image runs `script`, with the version in the variable `VERSION`. */
export async function openWays(
  cluster: Cluster,
  script: string,
  versions: readonly string[],
): Promise<Ways> {
  const host = cluster.host(1)
  const { folder, net } = cluster.state.place
  const TSSWARM_HOST = `unix://${host.socket}`
  const origin = `http://${host.address}:5000`
  const layers = [busyboxLayer()]

  const write = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text)
    return join(folder, name)
  }
  const run = async (line: string): Promise<Report> => {
    const { exitCode, stdout, stderr } = await tsswarm(host, line.split(' '))
    return { hasFailed: exitCode !== 0, text: stdout + stderr }
  }
  const push = (name: string, version: string): Promise<unknown> => {
    const config = { Cmd: ['sh', '-c', script], Env: ['PATH=/bin', `VERSION=${version}`] }
    return pushImage(origin, buildImage({ name, layers, config }))
  }
  const createService = (name: string, words: string): Promise<Report> =>
    run(
      `service create --name ${name}_app --route ${routeOf(name)} --stop-grace-period 1s ${words}`,
    )
  const commit = (name: string, version: string): string =>
    new GitRepository(join(folder, 'git', name)).commit(version, {
      'compose.yaml': formatFile(name, version),
    })

  const config = write(
    'registry.yml',
    'version: 0.1\nstorage: {inmemory: {}}\nhttp: {addr: ":5000"}',
  )
  const serve = [`--net=/run/netns/${host.netns}`, 'docker-registry', 'serve', config]
  const git = await startGitServer(join(folder, 'git'), uplinkAddressOf(net))
  const registry = spawn('nsenter', serve, { stdio: 'ignore' })
  const close = (): void => {
    registry.kill('SIGKILL')
    git.close()
  }
  try {
    await vi.waitFor(() => fetch(`${origin}/v2/`))
    for (const version of versions) await push(`site:${version}`, version)
    await mustTsswarm(
      host,
      'secret',
      'create',
      'git',
      write('git-token', `${GIT_TOKEN}\n${git.authority}`),
    )
  } catch (error) {
    close()
    throw error
  }

  const ways: Ways['ways'] = {
    stack: {
      kind: 'stacks',
      deploy: (name, version) =>
        run(`stack deploy --file ${write(`${name}.yaml`, formatFile(name, version))} ${name}`),
    },
    service: {
      kind: 'services',
      create: (name, version) => createService(name, imageOf(version)),
      deploy: (name, version) => run(`service update --image ${imageOf(version)} ${name}_app`),
    },
    docker: {
      kind: 'services',
      deploy: async (name, version) => {
        const route = { deploy: { labels: { 'tsswarm.route': routeOf(name) } } }
        const file = write(`${name}.yaml`, formatFile(name, version, route))
        const argv = ['--host', TSSWARM_HOST, 'stack', 'deploy', '--compose-file', file, name]
        await promisify(execFile)('docker', argv, {
          env: { ...process.env, DOCKER_CONFIG: folder },
        })
        return undefined
      },
    },
    git: {
      kind: 'stacks',
      create: (name, version) => {
        commit(name, version)
        return run(`stack follow --repository ${git.url}${name} --credentials-secret git ${name}`)
      },
      deploy: (name, version) => {
        commit(name, version)
        return run(`stack follow run ${name}`)
      },
    },
    tag: {
      kind: 'services',
      create: async (name, version) => {
        await push(`${name}:prod`, version)
        return createService(name, `--follow tag ${REGISTRY}/${name}:prod`)
      },
      deploy: async (name, version) => {
        await push(`${name}:prod`, version)
        return run(`service follow run ${name}_app`)
      },
    },
    // The editor sends this request. A browser cannot run beside other clusters.
    dashboard: {
      kind: 'stacks',
      deploy: async (name, version) => {
        const body = { File: formatFile(name, version) }
        await cluster.call(host, 'POST', `/tsswarm/v1/stacks/${name}/file/deploy`, body)
        return undefined
      },
    },
    agent: {
      kind: 'stacks',
      deploy: async (name, version) => {
        const token = await mustTsswarm(
          host,
          'token',
          'create',
          `${name}-${version}`,
          '--role',
          'deploy',
          '--stack',
          name,
        )
        const env = { TSSWARM_HOST, TSSWARM_TOKEN: token.trim() }
        const agent = await openAgent(
          new StdioClientTransport({ command: TSSWARM, args: ['mcp', '--write'], env }),
        )
        try {
          const text = await agent.call('deploy', { name, File: formatFile(name, version) })
          const hasFailed = text.startsWith('ERROR')
          if (hasFailed || !text.includes('has no verdict yet')) return { hasFailed, text }
          // The agent does as the answer says.
          const history = await vi.waitUntil(
            async () => {
              const stack = await agent.call('stack', { name })
              return !stack.includes('"Result":"unfinished"') && stack
            },
            { timeout: AGENT_MS, interval: 2_000 },
          )
          return { hasFailed: history.includes('"Result":"failed"'), text: history }
        } finally {
          await agent.close()
        }
      },
    },
  }
  return { ways, close }
}

function imageOf(version: string): string {
  return `${REGISTRY}/site:${version}`
}

function routeOf(name: string): string {
  return `${name}.test:80,http=only`
}

function formatFile(
  name: string,
  version: string,
  route: object = { 'x-tsswarm': { routes: [routeOf(name)] } },
): string {
  const app = { image: imageOf(version), stop_grace_period: '1s', ...route }
  return JSON.stringify({ version: '3.8', services: { app } })
}
