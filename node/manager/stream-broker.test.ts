/**
 * Tests how a manager reaches a container on another node. The manager asks that node's agent to
 * open a stream back to the manager. Streams from other nodes are refused, and the request fails if
 * the agent never connects.
 */
import { expect, test } from 'vitest'
import type { FromContainer, ToContainer } from '../../proto/gen/container-streams.ts'
import type { AgentCommand } from '../../proto/gen/dispatcher.ts'
import type { ClientStream } from '../../proto/rpc.ts'
import { newStreamPair } from '../io/stream-pair.ts'
import { StreamBroker } from './stream-broker.ts'

type Told = { readonly nodeId: string; readonly id: string; readonly addr: string }

/**
 * Returns a StreamBroker and a list of the commands that it sends to agents. By default, all
 * commands reach their agents.
 */
function newBroker(comingMs = 5_000, isReached = true) {
  const told: Told[] = []
  const command = async (nodeId: string, { body }: AgentCommand): Promise<boolean> => {
    if (body?.kind === 'openStream') told.push({ nodeId, ...body.openStream })
    return isReached
  }
  return { broker: new StreamBroker({ addr: () => '10.0.0.1:2377', command, comingMs }), told }
}

/**
 * Connects to the manager as a node's agent would. Returns the agent's end of the stream (`agent`)
 * and the promise from the manager's `accept` call (`served`).
 */
function call(broker: StreamBroker, nodeId: string, streamId: string) {
  const { near, far } = newStreamPair<FromContainer, ToContainer>()
  void far.send({ body: { kind: 'hello', hello: { streamId } } })
  const served = broker.accept(nodeId, near).finally(() => near.cancel())
  served.catch(() => undefined)
  return { agent: far satisfies ClientStream<ToContainer, FromContainer>, served }
}

test('the requested node connects, and both sides exchange messages until the manager closes', async () => {
  const { broker, told } = newBroker()
  const opening = broker.open('n1')
  await expect.poll(() => told).toHaveLength(1)

  const { agent, served } = call(broker, 'n1', told[0]?.id ?? '')
  const stream = await opening
  await stream.send({ body: { kind: 'signal', signal: { number: 2 } } })
  await agent.send({ body: { kind: 'exit', exit: { exitCode: 3 } } })

  for await (const message of agent) {
    expect(message.body).toEqual({ kind: 'signal', signal: { number: 2 } })
    break
  }
  for await (const message of stream) {
    expect(message.body).toEqual({ kind: 'exit', exit: { exitCode: 3 } })
    break
  }
  stream.close()
  await served
  expect(agent.signal.aborted).toBe(true)
  expect(told).toEqual([{ nodeId: 'n1', id: expect.any(String), addr: '10.0.0.1:2377' }])
  expect(told[0]?.id).toMatch(/^[a-z0-9]{25}$/)
})

test('another node with the right id and the right node with another id are refused', async () => {
  const { broker, told } = newBroker()
  const opening = broker.open('n1')
  await expect.poll(() => told).toHaveLength(1)
  const id = told[0]?.id ?? ''

  await expect(call(broker, 'n2', id).served).rejects.toThrow('this stream is unknown')
  await expect(call(broker, 'n1', 'guessed').served).rejects.toThrow('this stream is unknown')

  // The rejected attempts did not consume the stream id. The intended node can still use it, but
  // only once.
  call(broker, 'n1', id)
  await opening
  await expect(call(broker, 'n1', id).served).rejects.toThrow('this stream is unknown')
})

test('the caller learns whether the node was not reached or did not connect', async () => {
  await expect(newBroker(50, false).broker.open('n1')).rejects.toThrow('n1 cannot be reached')
  await expect(newBroker(50, true).broker.open('n1')).rejects.toThrow('did not connect')
})

test('a node that stops being a manager closes its streams', async () => {
  const { broker, told } = newBroker()
  const opening = broker.open('n1')
  await expect.poll(() => told).toHaveLength(1)
  const { agent, served } = call(broker, 'n1', told[0]?.id ?? '')
  await opening

  broker.close()

  await served
  expect(agent.signal.aborted).toBe(true)
})
