/**
 * Tests that a node offers the cluster its machine's resources minus the configured reservations,
 * and that it waits for an external containerd.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { InstantRuntime } from '../bench/load/instant-runtime.ts'
import { silentLog } from '../lib/log.ts'
import { versionService } from '../proto/gen/containerd/version.ts'
import { emptyResources } from '../proto/gen/types.ts'
import { addService, newServer } from '../proto/grpc.ts'
import {
  awaitContainerd,
  describeListeners,
  describeNode,
  offered,
  refusedPorts,
} from './runtime.ts'
import { parseConfig } from './settings/config.ts'

const machine = { ...emptyResources, nanoCpus: 2e9, memoryBytes: 4_096 }

test('resources reserved for the system are not offered to tasks', () => {
  const reserved = { nanoCpus: 5e8, memoryBytes: 96 }

  expect(offered(machine, { reserved })).toEqual({
    ...machine,
    nanoCpus: 1.5e9,
    memoryBytes: 4_000,
  })
})

test.each([
  [{ nanoCpus: 2e9, memoryBytes: 0 }, /--reserve-cpu leaves nothing for tasks: .* 2 processors/],
  [{ nanoCpus: 0, memoryBytes: 4_096 }, /--reserve-memory leaves nothing/],
])('%j is refused', (reserved, message) => {
  expect(() => offered(machine, { reserved })).toThrow(message)
})

test('a service may publish any port except those that other nodes need', () => {
  const ports = refusedPorts({ listen: '0.0.0.0:2377', raftListen: '0.0.0.0:17946' })

  expect([...ports.keys()]).toEqual(['2377/tcp', '17946/tcp', '4789/udp'])
})

test('the daemon waits for an external containerd that starts late, and says so', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'ts-external-'))
  const socket = `unix://${folder}/containerd.sock`
  const server = newServer()
  onTestFinished(() => {
    server.destroy()
    rmSync(folder, { recursive: true })
  })
  const handlers = { version: async () => ({ version: '2', revision: '' }) }
  addService(server, versionService, handlers, { admit: () => {}, onError: () => {} })
  const warn = vi.fn()

  const ready = awaitContainerd(socket, { ...silentLog, warn })
  await vi.waitFor(() => expect(warn).toHaveBeenCalled())
  await server.listen(socket)

  await ready
  expect(warn.mock.calls[0]?.[0]).toMatchObject({ socket })
})

test.each([
  ['0.0.0.0:9323', [2378, 12377, 17946, 9323]],
  ['127.0.0.1:9323', [2378, 12377, 17946]],
  [undefined, [2378, 12377, 17946]],
])('a node with metrics at %s reports the ports %j', (metrics, ports) => {
  const config = { listen: '0.0.0.0:12377', raftListen: '0.0.0.0:17946', metrics }

  expect(describeListeners(config, 2378, {}).ports).toEqual(ports)
})

test('a node reports the ports that it got at its join, not those of its flags', async () => {
  const config = parseConfig(['--state-dir', tmpdir()])
  const record = {
    raftId: 0,
    epoch: 0,
    shutOutBy: 0,
    advertiseLink: '',
    dataPathAddr: '',
    managers: [],
    advertiseAddr: '10.0.0.1:1',
    listenAddr: '0.0.0.0:2',
    raftListenAddr: '0.0.0.0:3',
  }
  const runtime = new InstantRuntime(() => undefined)

  const { listeners } = await describeNode(runtime, config, {
    rootPem: '',
    certificatePem: '',
    record,
  })

  expect(listeners?.ports).toEqual([1, 2, 3])
})
