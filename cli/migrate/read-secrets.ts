/**
 * Reads secrets from Docker, which shows them only to tasks. A task that sleeps gets them as files,
 * and `cat` prints each one in an exec, whose output no log driver sees.
 */
import { STREAMS } from '../../lib/docker/frames.ts'
import { SwarmError } from '../../lib/errors.ts'
import { at, type Json, listAt, textAt } from '../../lib/json/json.ts'
import { type Client, encodeFilters } from '../client.ts'
import { readFrames } from '../frames.ts'
import type { ObjectCopy } from './objects.ts'
import { ignoreMissing, type Run, until } from './run.ts'
import { hasEnded, idOf, listActiveNodes, nameOf, READER, type Source } from './swarms.ts'

/** The task ends after this time even if nobody removes it. */
const LIFETIME_S = 300

/** Returns the data of the secrets in base64, by the IDs that they have in Docker. */
export async function readSecrets(
  run: Run,
  secrets: readonly ObjectCopy[],
  source: Source,
): Promise<ReadonlyMap<string, string>> {
  const { docker, options } = run
  const nodeId = chooseNode(source)
  const remove = (): Promise<Json> =>
    docker.manager.delete(`/services/${READER}`).catch(ignoreMissing)
  await remove()
  try {
    const body = newReader(secrets, nodeId, options.readerImage)
    const serviceId = idOf(await docker.manager.post('/services/create', { body }))
    const containerId = await untilStarted(run, serviceId)
    const found = new Map<string, string>()
    for (const secret of secrets)
      found.set(secret.sourceId, await readSecret(run, docker.at(nodeId), containerId, secret))
    return found
  } finally {
    await remove()
  }
}

function chooseNode(source: Source): string {
  const usable = listActiveNodes(source).filter((node) => source.engines.has(idOf(node)))
  // A manager has all secrets anyway.
  const node = usable.find((each) => at(each, 'ManagerStatus') !== undefined) ?? usable[0]
  if (node !== undefined) return idOf(node)
  throw new SwarmError(
    'failed-precondition',
    'no task can read the secrets: add the socket of an active Docker node with --from',
  )
}

function newReader(secrets: readonly ObjectCopy[], nodeId: string, image: string): Json {
  return {
    Name: READER,
    TaskTemplate: {
      ContainerSpec: {
        Image: image,
        Command: ['sleep', String(LIFETIME_S)],
        User: '0',
        StopSignal: 'SIGKILL',
        Healthcheck: { Test: ['NONE'] },
        Secrets: secrets.map(({ sourceId, spec }) => ({
          SecretID: sourceId,
          SecretName: nameOf(spec),
          File: { Name: sourceId, UID: '0', GID: '0', Mode: 0o400 },
        })),
      },
      LogDriver: { Name: 'none' },
      RestartPolicy: { Condition: 'none' },
      Placement: { Constraints: [`node.id==${nodeId}`] },
    },
  }
}

async function untilStarted(run: Run, serviceId: string): Promise<string> {
  const filters = encodeFilters({ service: [serviceId] })
  let task: Json
  await until(run, async () => {
    task = listAt(await run.docker.manager.get('/tasks', { filters }))[0]
    const isOver = hasEnded(task) || textAt(task, 'Status', 'State') === 'running'
    return isOver ? undefined : `the task of ${READER} has not started in Docker`
  })
  if (!hasEnded(task)) return textAt(task, 'Status', 'ContainerStatus', 'ContainerID')
  throw new SwarmError(
    'failed-precondition',
    `the task that reads the secrets has failed (${textAt(task, 'Status', 'Err')}): name an image with sleep and cat that Docker has with --reader-image`,
  )
}

/** The output has no length, so a broken connection looks like its end. Two readings must agree. */
async function readSecret(
  run: Run,
  node: Client,
  containerId: string,
  { sourceId, spec }: ObjectCopy,
): Promise<string> {
  const read = (): Promise<string> => readFile(run, node, containerId, `/run/secrets/${sourceId}`)
  const data = await read()
  if (data !== '' && data === (await read())) return data
  throw new SwarmError(
    'failed-precondition',
    `secret ${nameOf(spec)} cannot be read: check that the image ${run.options.readerImage} has cat, and try again`,
  )
}

/** Returns the file's data in base64, or nothing if `cat` fails. */
async function readFile(
  run: Run,
  node: Client,
  containerId: string,
  file: string,
): Promise<string> {
  const body = { Cmd: ['cat', file], AttachStdout: true }
  const path = `/exec/${idOf(await node.post(`/containers/${containerId}/exec`, { body }))}`
  const pieces: Buffer[] = []
  const output = node.stream(`${path}/start`, { method: 'POST', signal: run.signal })
  for await (const { stream, data } of readFrames(output))
    if (stream === STREAMS.stdout) pieces.push(data)
  let exitCode: Json
  await until(run, async () => {
    exitCode = at(await node.get(`${path}/json`), 'ExitCode')
    return exitCode === undefined ? `cat has not ended in the task of ${READER}` : undefined
  })
  return exitCode === 0 ? Buffer.concat(pieces).toString('base64') : ''
}
