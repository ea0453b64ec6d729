/**
 * Tests overlay networks with containers on five hosts: DNS names, load balancing, and published
 * ports while tasks change. Connections must survive an outage of the daemons and of one host.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { asJson, asList, type Cluster, IMAGE, openCluster, placesOf, segmentOf } from './cluster.ts'
import { call, endServers, hold, outputIn, serve } from './namespaces.ts'
import { waitFor } from './waits.ts'
import { findWebFailure } from './web-load.ts'

const WAIT_MS = 90_000
const PORT = 8_088
/** The tasks' programs ignore SIGTERM, so each stop takes the whole grace period. */
const CREATE = ['service', 'create', '--detach', '--stop-grace-period', '1s']
let cluster: Cluster
let first: Host

beforeAll(async () => {
  cluster = await openCluster(21, { hosts: 5, managers: 3 })
  first = cluster.host(1)
  await mustTsswarm(first, 'network', 'create', 'front')
  await mustTsswarm(first, 'network', 'create', '--internal', 'back')
}, 120_000)

afterAll(() => {
  endServers()
  cluster.close()
})

/** Creates a service whose task only sleeps, and waits until the task is running. */
async function createIdle(name: string, ...flags: readonly string[]): Promise<void> {
  await mustTsswarm(first, ...CREATE, '--name', name, ...flags, IMAGE, 'sleep', '100000')
  await cluster.untilRunning(first, name, 1)
}

/** Captures all UDP packets on a host's link while the `during` callback runs. */
async function capture(host: Host, during: () => Promise<unknown>): Promise<string> {
  const program = ['tcpdump', '-i', 'eth0', '--immediate-mode', '-U', '-w', '-', 'udp']
  const child = spawn('nsenter', [`--net=/run/netns/${host.netns}`, '--', ...program])
  const pieces: Buffer[] = []
  child.stdout.on('data', (piece: Buffer) => pieces.push(piece))
  await once(child.stderr, 'data')
  await during()
  child.kill('SIGINT')
  await once(child, 'close')
  return Buffer.concat(pieces).toString('latin1')
}

function run(task: string, command: string): Promise<string> {
  return mustTsswarm(first, 'task', 'exec', task, 'sh', '-c', command)
}

function countAnswers(text: string): ReadonlyMap<string, number> {
  const names = text.split('\n').filter((line) => line !== '')
  return new Map([...Map.groupBy(names, (name) => name)].map(([name, all]) => [name, all.length]))
}

test('connections to a service’s name are spread over its tasks on all hosts', async () => {
  const option = 'driver-opt=com.docker.network.endpoint'
  const link = `${option}.ifname=front0,${option}.sysctls=net.ipv4.conf.IFNAME.log_martians=1`
  await createIdle('caller', '--network', `name=front,${link}`)
  expect(await run('caller.1', 'ip address show front0')).toMatch(/inet 10\./)
  expect(await run('caller.1', 'cat /proc/sys/net/ipv4/conf/front0/log_martians')).toBe('1\n')
  await createIdle('stranger', '--network', 'back')
  const flags = ['--replicas', '6', '--network', 'name=front,alias=www']
  await mustTsswarm(first, ...CREATE, '--name', 'web', ...flags, IMAGE)
  await cluster.untilRunning(first, 'web', 6)
  const isFound = async (): Promise<true | undefined> =>
    (await run('caller.1', 'nslookup tasks.web 127.0.0.11')).match(/^Address: 10/gm)?.length ===
      6 || undefined
  await waitFor('all six to be told', WAIT_MS, isFound)

  const answers = countAnswers(
    await run('caller.1', 'i=0; while [ $i -lt 600 ]; do wget -qO- http://web/; i=$((i+1)); done'),
  )

  expect(answers.size).toBe(6)
  for (const count of answers.values()) {
    expect(count).toBeGreaterThan(60)
    expect(count).toBeLessThan(140)
  }
  expect(await run('caller.1', 'wget -qO- http://www/')).toContain('hello from task')
  expect(await run('stranger.1', 'timeout 3 wget -qO- http://web/ || echo none')).toBe('none\n')
  for (const name of ['web', 'caller', 'stranger']) await mustTsswarm(first, 'service', 'rm', name)
})

test('traffic of an encrypted network is unreadable', async () => {
  const isRead = async (network: string): Promise<boolean> => {
    const hosts = cluster.hosts.slice(3).map(({ name }) => `node.hostname==${name}`)
    const at = (constraint = '') => ['--network', network, '--constraint', constraint]
    await mustTsswarm(first, ...CREATE, '--name', 'secret', ...at(hosts[0]), IMAGE)
    await createIdle('reader', ...at(hosts[1]))
    await cluster.untilRunning(first, 'secret', 1)
    const read = (): Promise<string> =>
      run('reader.1', 'timeout 30 wget -qO- http://secret/ || true')
    await waitFor('an answer', WAIT_MS, async () => (await read()).includes('hello') || undefined)
    const seen = await capture(cluster.host(4), read)
    return seen.includes('hello from task')
  }
  expect(await isRead('front')).toBe(true)
  for (const name of ['secret', 'reader']) await mustTsswarm(first, 'service', 'rm', name)
  await mustTsswarm(first, 'network', 'create', '--opt', 'encrypted', 'vault')

  expect(await isRead('vault')).toBe(false)
})

// This test uses the services of the previous one. A node keeps its old key for 30 s.
test.concurrent('connections on an encrypted network work during a key change', async () => {
  const [place] = await placesOf(cluster, first, 'secret')
  const [reader] = await placesOf(cluster, first, 'reader')
  const address = (await run('reader.1', 'nslookup tasks.secret 127.0.0.11')).match(
    /^Address: (10\S+)/m,
  )?.[1]
  await serve(place?.namespace ?? '', 7)
  const talk = await hold(reader?.namespace ?? '', address ?? '', 7)
  const known = listKeys(cluster.host(4))
  await mustTsswarm(first, 'network', 'rotate-keys')
  const answers: string[] = []
  await waitFor('the old keys to go', WAIT_MS, async () => {
    answers.push(await talk(), await call(reader?.namespace ?? '', address ?? '', 7))
    const now = listKeys(cluster.host(4))
    return (now.length === 1 && now[0] !== known[0]) || undefined
  })
  expect([...new Set(answers)]).toEqual([expect.stringMatching(/^10\./)])
  for (const name of ['secret', 'reader']) await mustTsswarm(first, 'service', 'rm', name)
})

// This test runs while the previous one waits for the old keys to go.
test.concurrent('every host answers a published port while tasks change', async () => {
  const check = ['--health-cmd', 'wget -qO- http://127.0.0.1/', '--health-interval', '1s']
  const flags = ['--replicas', '3', '--publish', `${PORT}:80`, '--update-monitor', '1s', ...check]
  await mustTsswarm(first, ...CREATE, '--name', 'site', ...flags, IMAGE)
  await cluster.untilRunning(first, 'site', 3)
  for (const { address } of cluster.hosts)
    await waitFor(`an answer at ${address}`, WAIT_MS, async () =>
      (await findWebFailure(address, PORT)) === undefined ? true : undefined,
    )

  for (const { netns, address } of cluster.hosts)
    for (const target of [address, '127.0.0.1'])
      expect(outputIn(netns, 'busybox', 'wget', '-qO-', `http://${target}:${PORT}/`)).toContain(
        'hello',
      )
  const load = startLoad(cluster.hosts.map(({ address }) => address))
  await mustTsswarm(first, 'service', 'scale', 'site=8')
  await cluster.untilRunning(first, 'site', 8)
  const order = ['--update-order', 'start-first', '--update-parallelism', '3']
  await mustTsswarm(first, 'service', 'update', ...order, '--env-add', 'NEW=1', 'site')
  await mustTsswarm(first, 'service', 'scale', 'site=2')
  await cluster.untilRunning(first, 'site', 2)
  const { failed, answered } = await load()

  expect(failed).toEqual([])
  expect(answered).toBeGreaterThan(100)
  await waitFor('all nodes to hold what managers have', WAIT_MS, async () => {
    const shown = JSON.parse(await mustTsswarm(first, 'network', 'inspect', '--verbose', 'ingress'))
    const nodes = asList(asJson(asList(shown)[0])['Nodes'])
    return (nodes.length === 5 && nodes.every(({ State }) => State === 'equal')) || undefined
  })
  await mustTsswarm(first, 'service', 'rm', 'site')
})

/** Returns the public keys of the encrypted links between this host and the others. */
function listKeys({ stateDirectory }: Host): readonly string[] {
  const { hash } = openHostPaths(stateDirectory)
  const namespace = `ts-${hash}-encrypted-paths`
  const links = outputIn(namespace, 'ip', '-o', 'link').match(/ts\w+w[01](?=:)/g) ?? []
  // Ignore errors from `wg show`, because a link may disappear between listing it and reading its
  // key.
  const keys = links.map((link) =>
    outputIn(namespace, 'sh', '-c', `wg show ${link} public-key; true`),
  )
  return keys.map((key) => key.trim()).filter((key) => key !== '')
}

test('connections, names and virtual IPs outlive all daemons, and a dead host affects only its own tasks', async () => {
  const spread = ['--replicas', '5', '--replicas-max-per-node', '1', '--network', 'front']
  await mustTsswarm(first, ...CREATE, '--name', 'peer', ...spread, IMAGE, 'sleep', '100000')
  await cluster.untilRunning(first, 'peer', 5)
  const places = await placesOf(cluster, first, 'peer')
  await Promise.all(places.map(({ namespace }, at) => serve(namespace, 7, `${at} `)))
  const own = places.find(({ host }) => host === cluster.host(4))?.namespace ?? ''
  const lookUp = (name: string): readonly string[] => {
    const answer = outputIn(own, 'busybox', 'nslookup', name, '127.0.0.11')
    return [...answer.matchAll(/^Address: (10\S+)/gm)].map(([, address = '']) => address)
  }
  const vip = (): string => lookUp('peer')[0] ?? ''
  // The managers already see the tasks as running, but it takes a moment for their addresses to
  // reach every host.
  await vi.waitFor(() => expect(lookUp('tasks.peer')).toHaveLength(5), WAIT_MS)
  const callAll = async (): Promise<readonly string[]> => {
    const answers = await Promise.all(Array.from({ length: 20 }, () => call(own, vip(), 7)))
    return answers.filter((answer) => !/^\d 10\./.test(answer))
  }
  const talk = await hold(own, vip(), 7)
  const answer = await talk()
  const partner = places[Number(answer[0])]?.host

  for (const host of cluster.hosts) await cluster.end(host, 'SIGKILL')
  expect(await callAll()).toEqual([])
  expect(await talk()).toBe(answer)
  await Promise.all(cluster.hosts.map((host) => cluster.start(host)))
  await cluster.untilReady(first, 5)
  expect(await callAll()).toEqual([])

  const lost = cluster.hosts.findLast((host) => host !== cluster.host(4) && host !== partner)
  if (lost === undefined) throw new Error('there are five hosts')
  const asked = cluster.hosts.find((host) => host !== lost) ?? first
  const gone = ip4Of(places.find(({ host }) => host === lost)?.namespace ?? '')
  const talkToLost = await hold(own, gone, 7)
  cluster.cutPower(lost)
  await cluster.untilReady(asked, 4)
  const segment = await segmentOf(cluster, cluster.host(4), 'front')
  await waitFor('its task to be out of the table', WAIT_MS, async () =>
    outputIn(segment, 'nft', 'list', 'ruleset').includes(gone) ? undefined : true,
  )
  expect(await callAll()).toEqual([])
  expect(await talk()).toBe(answer)
  expect(await talkToLost()).toBe('ECONNRESET')
})

function ip4Of(namespace: string): string {
  return (
    outputIn(namespace, 'ip', '-4', '-o', 'address', 'show', 'dev', 'eth0').match(
      /inet ([0-9.]+)/,
    )?.[1] ?? 'none'
  )
}

/**
 * Connects to all addresses in a loop, without retrying failed connections. Returns a function that
 * stops the loop and reports the number of successes and the errors.
 */
function startLoad(
  addresses: readonly string[],
): () => Promise<{ readonly failed: readonly string[]; readonly answered: number }> {
  const failed: string[] = []
  let answered = 0
  let isOver = false
  const workers = addresses.map(async (address) => {
    while (!isOver) {
      const failure = await findWebFailure(address, PORT)
      if (failure === undefined) answered++
      else failed.push(`${address}: ${failure}`)
    }
  })
  return async () => {
    isOver = true
    await Promise.all(workers)
    return { failed, answered }
  }
}
