/**
 * Measures how fast replicas start on one host, beside a swarm of one Docker Engine. The clock starts
 * with the request that creates the service, and stops when the manager sees all replicas running.
 * Both have the image already, and they take turns. The benchmark needs root on Linux and Debian's
 * package `docker.io`. Options: `--replicas N --rounds N`.
 */
import { parseArgs } from 'node:util'
import { type ApiRequest, callApi } from '../deploy/quickstart/api.ts'
import { sleep, waitFor } from '../deploy/quickstart/cluster.ts'
import { asJson, asList } from '../test/e2e/cluster.ts'
import { alternate, IMAGE, withDockerPeer } from './cluster/docker-peer.ts'
import { printFigures } from './report.ts'

const WAIT_MS = 120_000
/** Docker deletes the networks of removed containers a little later. */
const SETTLE_MS = 2_000

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      replicas: { type: 'string', default: '20' },
      rounds: { type: 'string', default: '5' },
    },
  })
  await withDockerPeer('start', async (sockets) => {
    const body = { ListenAddr: '0.0.0.0:2377' }
    for (const socket of [sockets.own, sockets.engine])
      await call({ socket, method: 'POST', path: '/swarm/init', body })
    const figure = await alternate(sockets, Number(values.rounds), (socket) =>
      measure(socket, Number(values.replicas)),
    )
    printFigures(`${values.replicas} replicas on one host, with a Docker Engine as the reference`, [
      { name: 'service create until all run', ...figure },
    ])
  })
}

async function measure(socket: string, Replicas: number): Promise<number> {
  const TaskTemplate = { ContainerSpec: { Image: IMAGE, StopGracePeriod: 0 } }
  const body = { Name: 'bench', TaskTemplate, Mode: { Replicated: { Replicas } } }
  const list = async (path: string) => asList(await call({ socket, path }))
  const startMs = performance.now()
  await call({ socket, method: 'POST', path: '/services/create', body })
  await waitFor('all replicas to run', WAIT_MS, async () => {
    const states = (await list('/tasks')).map((task) => asJson(task['Status'])['State'])
    return states.filter((state) => state === 'running').length === Replicas || undefined
  })
  const tookMs = performance.now() - startMs
  await call({ socket, method: 'DELETE', path: '/services/bench' })
  await waitFor('the tasks to be gone', WAIT_MS, async () => {
    const left = [...(await list('/tasks')), ...(await list('/containers/json?all=1'))]
    return left.length === 0 || undefined
  })
  await sleep(SETTLE_MS)
  return tookMs
}

async function call(request: ApiRequest): Promise<unknown> {
  const { status, body } = await callApi(request)
  if (status >= 400) throw new Error(`${request.path}: ${JSON.stringify(body)}`)
  return body
}
