/**
 * Tries all calls for swarms that dockerode, a Docker client for Node.js, provides. The Engine at
 * DOCKER_SOCKET must be the manager of a swarm with one worker, and both nodes must have the image
 * `web:1`. The program prints a JSON object with the result or the error of each call. `calls.py`
 * does the same with Docker's Python package.
 */
import { createInterface } from 'node:readline'
import Docker from 'dockerode'

const docker = new Docker({ socketPath: process.env.DOCKER_SOCKET, version: 'v1.41' })
const results = {}
const WAIT_MS = 150_000

async function step(name, call) {
  try {
    results[name] = (await call()) ?? null
  } catch (error) {
    results[name] = { refused: error.statusCode, message: error.json?.message ?? error.message }
  }
  return results[name]
}

async function untilRunning(service, count) {
  const filters = { service: [service], 'desired-state': ['running'] }
  return until(`${count} tasks that run`, async () => {
    const tasks = await docker.listTasks({ filters })
    const running = tasks.filter(({ Status }) => Status.State === 'running')
    return running.length === count && tasks.length === count
      ? running.sort((a, b) => a.Slot - b.Slot)
      : undefined
  })
}

/**
 * Updates the service `web`. The update is repeated if the version is outdated, because an Engine
 * also changes services itself.
 */
async function updateWeb(change) {
  for (;;) {
    const { Spec, Version } = await web.inspect()
    try {
      return await web.update({ ...Spec, version: Version.Index, ...change })
    } catch (error) {
      if (!String(error.json?.message).includes('out of sequence')) throw error
    }
  }
}

/**
 * Waits until the logs of `source`, which is a service or a task, contain this number of lines. The
 * lines arrive shortly after the tasks have started.
 */
function untilLogged(source, count) {
  return until(`${count} lines`, async () => {
    const text = String(await source.logs({ stdout: true, stderr: true }))
    return text.split('\n').length > count ? text : undefined
  })
}

function untilEvent(event) {
  return until(event, async () => told.includes(event) || undefined)
}

async function until(what, look) {
  for (const endMs = Date.now() + WAIT_MS; Date.now() < endMs;) {
    const found = await look()
    if (found !== undefined) return found
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
  throw new Error(`not seen in ${WAIT_MS} ms: ${what}`)
}

/**
 * Records the events of all objects except tasks. An Engine reports each step of a change, so
 * repeated events are recorded once.
 */
const told = []
const events = await docker.getEvents({ filters: { type: ['service', 'secret', 'config'] } })
createInterface(events).on('line', (line) => {
  const { Type, Action, Actor } = JSON.parse(line)
  const event = `${Type} ${Action} ${Actor.Attributes.name}`
  if (event !== told.at(-1)) told.push(event)
})

await step('ping', async () => String(await docker.ping()))
await step('version', async () => Object.keys(await docker.version()).includes('ApiVersion'))
await step('info', async () => (await docker.info()).Swarm.LocalNodeState)

const swarm = await step('swarm inspect', () => docker.swarmInspect())
await step('swarm update', () =>
  docker.swarmUpdate({
    ...swarm.Spec,
    version: swarm.Version.Index,
    Orchestration: { TaskHistoryRetentionLimit: 3 },
  }),
)
await step('swarm update, late', () =>
  docker.swarmUpdate({ ...swarm.Spec, version: swarm.Version.Index }),
)
await step('swarm inspect, updated', async () => (await docker.swarmInspect()).Spec)
await step('swarm init, again', () => docker.swarmInit({ ListenAddr: '0.0.0.0:2377' }))
await step('swarm join, again', () =>
  docker.swarmJoin({ RemoteAddrs: ['10.90.0.1:2377'], JoinToken: swarm.JoinTokens.Worker }),
)
await step('swarm leave', () => docker.swarmLeave())

const nodes = await step('nodes', async () =>
  (await docker.listNodes()).sort((a, b) => (a.Spec.Role < b.Spec.Role ? -1 : 1)),
)
const worker = docker.getNode(nodes[1].ID)
await step('node update', () =>
  worker.update({ ...nodes[1].Spec, version: nodes[1].Version.Index, Labels: { zone: 'a' } }),
)
await step('node inspect', () => worker.inspect())
await step('nodes by label', async () =>
  (await docker.listNodes({ filters: { 'node.label': ['zone=a'] } })).map(({ Spec }) => Spec.Role),
)
await step('node remove, ready', () => worker.remove())
await step('node inspect, unknown', () => docker.getNode('nobody').inspect())

await step('network create', async () =>
  Object.keys(
    await docker.createNetwork({
      Name: 'front',
      Driver: 'overlay',
      Attachable: true,
      Labels: { a: 'b' },
    }),
  ),
)
await step('network create, again', () =>
  docker.createNetwork({ Name: 'front', Driver: 'overlay' }),
)
await step('network inspect', () =>
  until('a network that has its subnet', async () => {
    const network = await docker.getNetwork('front').inspect()
    return network.IPAM.Config?.length > 0 ? network : undefined
  }),
)
await step('networks', async () =>
  (await docker.listNetworks({ filters: { label: ['a=b'] } })).map(({ Name }) => Name),
)

const data = Buffer.from('hidden').toString('base64')
const secret = await docker.createSecret({ Name: 'key', Data: data, Labels: { a: 'b' } })
await step('secret inspect', () => secret.inspect())
await step('secret create, again', () => docker.createSecret({ Name: 'key', Data: data }))
await step('secrets', async () => (await docker.listSecrets()).map(({ Spec }) => Spec))
await step('secret update', async () => {
  const { Spec, Version } = await secret.inspect()
  await secret.update({ ...Spec, version: Version.Index, Labels: { c: 'd' } })
  return (await secret.inspect()).Spec
})
const config = await docker.createConfig({ Name: 'page', Data: data })
await step('config inspect', () => config.inspect())
await step('config update', async () => {
  const { Spec, Version } = await config.inspect()
  await config.update({ ...Spec, version: Version.Index, Labels: { e: 'f' } })
  return (await config.inspect()).Spec
})
await step('configs', async () => (await docker.listConfigs()).map(({ Spec }) => Spec))

const file = (Name) => ({ Name, UID: '0', GID: '0', Mode: 0o444 })
const spec = {
  Name: 'web',
  Labels: { tier: 'front' },
  TaskTemplate: {
    ContainerSpec: {
      Image: 'web:1',
      Command: ['sh', '-c'],
      Args: ['echo "A is $A"; exec sleep 1d'],
      Env: ['A=1'],
      StopGracePeriod: 1e9,
      Secrets: [{ SecretID: secret.id, SecretName: 'key', File: file('key') }],
      Configs: [{ ConfigID: config.id, ConfigName: 'page', File: file('/page') }],
      Mounts: [{ Type: 'tmpfs', Target: '/tmp' }],
    },
    Networks: [{ Target: 'front', Aliases: ['site'] }],
    Resources: { Limits: { MemoryBytes: 64 * 2 ** 20 }, Reservations: { NanoCPUs: 1e7 } },
    RestartPolicy: { Condition: 'any', Delay: 1e9 },
    Placement: { Constraints: ['node.role==worker'] },
  },
  Mode: { Replicated: { Replicas: 2 } },
  UpdateConfig: { Parallelism: 2, Monitor: 1e9 },
  EndpointSpec: { Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 8099 }] },
}
await step('service create', async () => Object.keys(await docker.createService(spec)))
await step('service create, again', () => docker.createService(spec))
await step('service create, without an image', () =>
  docker.createService({ Name: 'nothing', TaskTemplate: { ContainerSpec: {} } }),
)
if (results['service create'].refused) throw new Error(JSON.stringify(results['service create']))
const web = docker.getService('web')
await step('tasks', () => untilRunning('web', 2))
await step('task inspect', async () => {
  const [{ ID }] = await untilRunning('web', 2)
  return (await docker.getTask(ID).inspect()).Spec
})
await step('task logs', async () => {
  const [{ ID }] = await untilRunning('web', 2)
  return untilLogged(docker.getTask(ID), 1)
})
await step('service logs', () => untilLogged(web, 2))
await step('service inspect', () => web.inspect())
await step('services', async () =>
  (await docker.listServices({ filters: { label: ['tier=front'] } })).map(({ Spec }) => Spec.Name),
)
const before = await web.inspect()
await step('service update', async () => {
  const answer = await updateWeb({ Mode: { Replicated: { Replicas: 3 } } })
  await untilRunning('web', 3)
  return answer
})
await step('service update, late', () =>
  web.update({
    ...before.Spec,
    Mode: { Replicated: { Replicas: 4 } },
    version: before.Version.Index,
  }),
)
await step('service rolled back', async () => {
  await updateWeb({ rollback: 'previous' })
  await untilRunning('web', 2)
  return (await web.inspect()).Spec
})
await step('network remove, used', () => docker.getNetwork('front').remove())
await step('secret remove, used', () => secret.remove())
await step('config remove, used', () => config.remove())
await step('service remove', () => web.remove())
await step('service inspect, removed', () => web.inspect())
await step('secret remove', () => secret.remove())
await step('config remove', () => config.remove())
await step('secret inspect, removed', () => secret.inspect())
// Docker Engine refuses to remove a network while tasks on it are ending. The removal is therefore
// repeated until it succeeds.
await until('a network that nobody is on', () =>
  step('network remove', () => docker.getNetwork('front').remove()).then(({ refused }) =>
    refused === undefined ? true : undefined,
  ),
)

await step('volume create', async () => {
  const { name } = await docker.createVolume({ Name: 'data', Labels: { a: 'b' } })
  return name
})
await step('volumes', async () =>
  (await docker.listVolumes({ filters: { label: ['a=b'] } })).Volumes.map(({ Name }) => Name),
)
await step('volume remove', () => docker.getVolume('data').remove())

await step('events', async () => {
  await untilEvent('config remove page')
  events.destroy()
  return told
})

process.stdout.write(`${JSON.stringify(results)}\n`)
