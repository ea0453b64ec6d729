/**
 * Opens a swarm of three managers, and lists twenty faults that can be planted in it. The repair of a
 * fault does what the printed fix says. `doctor.test.ts` plants them in batches, and `bench/faults.ts`
 * plants and times each one alone.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { rmSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { addressOf, netnsOf } from '../../deploy/quickstart/hosts.ts'
import { assert } from '../../lib/assert.ts'
import { findContainerdPid } from '../../node/keeper/containerd.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import {
  asJson,
  type Cluster,
  IMAGE,
  openCluster,
  type ServiceOptions,
  serviceSpec,
} from './cluster.ts'
import { CLOCK_ENVIRONMENT, setWallClock } from './kill/wall-clock.ts'
import { endServers, ip, outputIn, serveNames } from './namespaces.ts'
import { type Entry, ProblemObserver } from './problem-list.ts'

const MEBIBYTE = 2 ** 20
const UPDATE = 'tsswarm service update'

export type Fault = {
  /** Matches the title and the cause of the fault's entry. */
  readonly pattern: RegExp
  readonly plant: () => unknown
  readonly repair: (entry: Entry) => unknown
}

export const SERVICE_FAULTS = [
  'crash',
  'hog',
  'sick',
  'trainer',
  'pinned',
  'greedy',
  'mounter',
  'typo',
  'puller',
  'taken',
  'asker',
  'shop',
] as const
export const HOST_FAULTS = [
  'mtu',
  'overlay',
  'raft',
  'runtime',
  'disk',
  'clock',
  'node',
  'quorum',
] as const
type ServiceFault = (typeof SERVICE_FAULTS)[number]
type HostFault = (typeof HOST_FAULTS)[number]
export type FaultName = ServiceFault | HostFault

export class FaultySwarm {
  readonly cluster: Cluster
  readonly observer: ProblemObserver
  readonly faults: Readonly<Record<FaultName, Fault>>
  /** The program that holds the port of the service `taken`. */
  holder: ChildProcess | undefined
  readonly #first: Host

  private constructor(cluster: Cluster) {
    this.cluster = cluster
    this.#first = cluster.host(1)
    this.observer = new ProblemObserver(cluster, this.#first)
    this.faults = { ...this.#listServiceFaults(), ...this.#listHostFaults() }
  }

  /** Starts the swarm with the network `front`, and the healthy services `web` and `shop`. */
  static async open(number: number): Promise<FaultySwarm> {
    const options = { hosts: 3, managers: 3, environment: CLOCK_ENVIRONMENT, prepare }
    const swarm = new FaultySwarm(await openCluster(number, options))
    const { cluster } = swarm
    const first = cluster.host(1)
    try {
      await mustTsswarm(first, 'network', 'create', 'front')
      // The image's web server ignores SIGTERM, so a grace period would only delay the tests.
      const flags = '--detach --stop-grace-period 0s --name web --mode global --network front'
      await mustTsswarm(first, 'service', 'create', ...flags.split(' '), IMAGE)
      await cluster.createService(first, { name: 'shop', stopGraceMs: 0 })
      await cluster.untilRunning(first, 'web', 3)
      await cluster.untilRunning(first, 'shop', 1)
      await swarm.observer.open()
      return swarm
    } catch (error) {
      swarm.close()
      throw error
    }
  }

  close(): void {
    this.holder?.kill()
    endServers()
    this.observer.close()
    this.cluster.close()
  }

  #listServiceFaults(): Readonly<Record<ServiceFault, Fault>> {
    const { cluster, observer } = this
    const [first, second, third] = [this.#first, cluster.host(2), cluster.host(3)]
    const { net, folder } = cluster.state.place
    const nameServer = addressOf(net, -9)
    const sh = (script: string): readonly string[] => ['sh', '-c', script]
    /** Runs the printed command with the user's values in it, and waits for the service. */
    const run =
      (name: string, start: string, placeholder = '', value = '') =>
      async ({ fix }: Entry): Promise<void> => {
        await observer.runFix({ fix: fix.replace(placeholder, value) }, start)
        await cluster.untilRunning(first, name, 1)
      }
    const hog = sh('sleep 2; busybox dd if=/dev/zero of=/dev/null bs=20M count=1 && sleep 1000')
    const lookups = sh('while :; do busybox nslookup "n$RANDOM.test."; sleep 1; done')
    const Mounts = [{ Type: 'bind', Source: join(folder, 'no such folder'), Target: '/data' }]
    const Healthcheck = { Test: ['CMD-SHELL', 'echo no page; false'], Interval: 1e9, Retries: 1 }
    const Limits = { MemoryBytes: 16 * MEBIBYTE }
    const Reservations = { MemoryBytes: 2 ** 44 }
    const Ports = [{ TargetPort: 80, PublishedPort: 8_086 }]
    return {
      crash: {
        pattern: /^"crash" keeps failing: task: non-zero exit \(3\)/,
        plant: () =>
          this.#create({ name: 'crash', command: sh('echo no database; sleep 2; exit 3') }),
        // Only the user can repair a program, so the fix shows its output.
        repair: async (entry) => {
          expect(await observer.runFix(entry, 'tsswarm service logs')).toContain('no database')
          await cluster.call(first, 'DELETE', '/services/crash')
        },
      },
      hog: {
        pattern: /^"hog" keeps failing: .*OOM killed, limit 16 MiB/,
        plant: () =>
          this.#create({ name: 'hog', command: hog }, { task: { Resources: { Limits } } }),
        repair: run('hog', UPDATE),
      },
      sick: {
        pattern: /^"sick" .*unhealthy container: no page/,
        plant: () => this.#create({ name: 'sick' }, { container: { Healthcheck } }),
        repair: run('sick', UPDATE),
      },
      trainer: {
        pattern: /^"trainer" has 0 of 1 .*"node.labels.gpu==yes" matches 0/,
        plant: () => this.#create({ name: 'trainer', constraints: ['node.labels.gpu==yes'] }),
        repair: run('trainer', 'tsswarm node update'),
      },
      pinned: {
        pattern: /^"pinned" has 0 of 1 .*h3 is paused/,
        plant: async () => {
          const { id } = await cluster.nodeOf(first, third)
          await cluster.updateNode(first, id, { Availability: 'pause' })
          await this.#create({ name: 'pinned', constraints: [`node.hostname==${third.name}`] })
        },
        repair: run('pinned', 'tsswarm node update'),
      },
      greedy: {
        pattern: /^"greedy" has 0 of 1 .*of memory requested/,
        plant: () => this.#create({ name: 'greedy' }, { task: { Resources: { Reservations } } }),
        repair: run('greedy', UPDATE),
      },
      mounter: {
        pattern: /^"mounter" .*bind source path does not exist/,
        plant: () => this.#create({ name: 'mounter' }, { container: { Mounts } }),
        repair: run('mounter', 'mkdir'),
      },
      typo: {
        pattern: /^"typo" .*nothing/,
        plant: () => this.#create({ name: 'typo', command: ['nothing'] }),
        repair: run('typo', UPDATE, 'COMMAND', "'sleep 1000'"),
      },
      puller: {
        pattern: /^"puller" .*:5000/,
        plant: () =>
          this.#create(
            { name: 'puller' },
            { container: { Image: `${first.address}:5000/shop:1` } },
          ),
        repair: run('puller', UPDATE, 'IMAGE', IMAGE),
      },
      taken: {
        pattern: /^"taken" .* on h2: .* 8086\/tcp .*: busybox \(pid \d+\) uses it/,
        plant: () => {
          const httpd = ['busybox', 'httpd', '-f', '-p', '8086']
          this.holder = spawn('ip', ['netns', 'exec', second.netns, ...httpd])
          return this.#create(
            { name: 'taken', command: ['serve'] },
            { service: { EndpointSpec: { Ports } } },
          )
        },
        repair: run('taken', UPDATE),
      },
      asker: {
        pattern: new RegExp(`^the name server ${nameServer} does not answer.*"asker"`),
        plant: () =>
          this.#create(
            { name: 'asker', command: lookups, networks: ['front'] },
            { container: { DNSConfig: { Nameservers: [nameServer] } } },
          ),
        repair: ({ fix }) => {
          expect(fix).toMatch(/^repair it/)
          return serveNames(netnsOf(net, 'net'))
        },
      },
      shop: {
        pattern: /^the update of "shop" is paused/,
        plant: () =>
          cluster.updateService(first, 'shop', () => ({
            ...serviceSpec({ name: 'shop', command: ['false'] }),
            UpdateConfig: { Parallelism: 1, Monitor: 1e9, FailureAction: 'pause' },
          })),
        repair: run('shop', 'tsswarm service rollback'),
      },
    }
  }

  #listHostFaults(): Readonly<Record<HostFault, Fault>> {
    const { cluster, observer } = this
    const [second, third] = [cluster.host(2), cluster.host(3)]
    const bridge = netnsOf(cluster.state.place.net, 'net')
    const setMtu = (mtu: string): string => ip('-n', bridge, 'link', 'set', second.name, 'mtu', mtu)
    const filler = join(third.stateDirectory, 'filler')
    /** The fix needs the user's hands or systemd, so `act` does what its words say. */
    const follow =
      (words: string, act: () => unknown) =>
      ({ fix }: Entry): unknown => {
        expect(fix).toContain(words)
        return act()
      }
    const start = async (...hosts: readonly Host[]): Promise<void> => {
      await Promise.all(hosts.map((host) => cluster.start(host)))
      await cluster.untilReady(this.#first, 3)
    }
    const kill = (...hosts: readonly Host[]): Promise<unknown> =>
      Promise.all(hosts.filter(({ pid }) => pid > 0).map((host) => cluster.end(host, 'SIGKILL')))
    return {
      mtu: {
        // The link's MTU is 1,400, and the overlay header takes 50 bytes. A bridge may allow 4 more.
        pattern: /^h2: packets of more than 135[04] bytes do not reach h1, h3/,
        plant: () => setMtu('1400'),
        repair: follow(' to 1500', () => setMtu('1500')),
      },
      overlay: {
        pattern: /^h2: chain in of table inet block drops overlay network packets/,
        plant: () => block(second, 'udp dport 4789 drop'),
        repair: (entry) => observer.runFix(entry, 'nft insert', second),
      },
      raft: {
        pattern: /^h3: its Raft port 7946 cannot be reached from h1, h2: chain in/,
        plant: () => block(third, 'tcp dport 7946 drop'),
        repair: (entry) => observer.runFix(entry, 'nft insert', third),
      },
      runtime: {
        pattern: /^h2: containerd does not answer/,
        plant: () => {
          const pid = findContainerdPid(openHostPaths(second.stateDirectory))
          assert(pid > 1, 'containerd runs')
          process.kill(pid, 'SIGSTOP')
        },
        repair: (entry) => observer.runFix(entry, 'kill', second),
      },
      disk: {
        pattern: /^h3: the disk of .* full/,
        plant: () => {
          const { bfree, bsize } = statfsSync(third.stateDirectory)
          execFileSync('fallocate', ['--length', String(bfree * bsize - 12 * MEBIBYTE), filler])
        },
        repair: follow('remove what is not needed', () => rmSync(filler)),
      },
      clock: {
        pattern: /^h2: the clock is 20 s ahead/,
        plant: () => setWallClock(second, 20_000),
        repair: follow('enable NTP', () => setWallClock(second, 0)),
      },
      node: {
        pattern: /^node h3 is down/,
        plant: () => kill(third),
        repair: follow('start its daemon', () => start(third)),
      },
      quorum: {
        pattern: /no leader.*h2, h3 do not answer/,
        plant: () => kill(second, third),
        repair: follow('start the daemon of h2 or h3', () => start(second, third)),
      },
    }
  }

  /** Creates a service with one task and Docker's restart delay. `more` adds to parts of its spec. */
  async #create(
    options: ServiceOptions,
    more: { readonly container?: object; readonly task?: object; readonly service?: object } = {},
  ): Promise<void> {
    const spec = serviceSpec({ stopGraceMs: 0, ...options })
    const task = asJson(spec['TaskTemplate'])
    const ContainerSpec = { ...asJson(task['ContainerSpec']), ...more.container }
    const TaskTemplate = { ...task, RestartPolicy: {}, ContainerSpec, ...more.task }
    const body = { ...spec, TaskTemplate, ...more.service }
    await this.cluster.call(this.#first, 'POST', '/services/create', body)
  }
}

/** Gives the host a firewall with this one rule, in place of the one from an earlier call. */
export function block({ netns }: Host, rule: string): void {
  const chain = `chain in { type filter hook input priority 0; ${rule}; }`
  const table = 'table inet block'
  outputIn(netns, 'nft', `add ${table}; delete ${table}; ${table} { ${chain}; }`)
}

async function prepare({ name, netns, address, stateDirectory }: Host): Promise<void> {
  // Routers in front of a narrow link usually limit the segments of TCP, so only UDP suffers.
  const route = `${address.replace(/\d+$/, '0/24')} dev eth0 proto kernel scope link src ${address}`
  ip('-n', netns, 'route', 'change', ...route.split(' '), 'advmss', '1200')
  if (name === 'h3')
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1500m,mode=0700', 'tmpfs', stateDirectory])
}
