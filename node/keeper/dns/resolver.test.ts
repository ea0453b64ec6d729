/**
 * Tests the keeper's DNS resolver, including its thread and files. It must keep answering across
 * daemon and keeper restarts.
 */
import { createSocket } from 'node:dgram'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { decode, encode } from 'dns-packet'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type NameTable, planNames } from '../../../engine/network/dns/name-table.ts'
import { silentLog } from '../../../lib/log.ts'
import { Resolver } from './resolver.ts'

const ADDRESS = '127.0.0.1'

let folder = ''
const resolvers: Resolver[] = []

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'resolver-'))
})

afterEach(() => {
  for (const resolver of resolvers.splice(0)) resolver.end()
  rmSync(folder, { recursive: true })
})

function newResolver(): Resolver {
  const resolver = new Resolver(join(folder, 'names'), silentLog)
  resolvers.push(resolver)
  return resolver
}

const tableWith = (virtualIp: string): string => {
  const table: NameTable = {
    networks: [
      {
        id: 'n',
        name: 'front',
        subnets: ['10.0.1.0/24'],
        tasks: [],
        services: [{ id: 'web', names: ['web'], stack: '', virtualIps: [virtualIp], ports: [] }],
      },
    ],
    askers: planNames([], [{ id: 't', address: ADDRESS, networkIds: ['n'], nameServers: [] }])
      .askers,
  }
  return JSON.stringify(table)
}

/**
 * Asks the resolver for the name "web". Returns its address, or undefined if no answer arrives in
 * time.
 */
function askForWeb(
  port: number,
  type: 'A' | 'AAAA' = 'A',
  patienceMs: number = 10_000,
): Promise<unknown> {
  const socket = createSocket('udp4')
  return new Promise((resolve) => {
    const end = (answer: unknown): void => {
      clearTimeout(timer)
      socket.close()
      resolve(answer)
    }
    const timer = setTimeout(() => end(undefined), patienceMs)
    socket.on('error', () => end(undefined))
    socket.on('message', (bytes) => {
      const [first] = decode(bytes).answers ?? []
      end(first !== undefined && 'data' in first ? first.data : 'nothing')
    })
    socket.connect(port, ADDRESS, () =>
      socket.send(encode({ type: 'query', id: 1, questions: [{ name: 'web', type }] })),
    )
  })
}

test('the resolver answers from the latest table, always on the same port', async () => {
  const resolver = newResolver()

  await resolver.setNames(tableWith('10.0.1.2'))
  const port = await resolver.open(ADDRESS)
  expect(await askForWeb(port)).toBe('10.0.1.2')
  await resolver.setNames(tableWith('10.0.1.3'))

  expect(await askForWeb(port)).toBe('10.0.1.3')
  expect(await resolver.open(ADDRESS)).toBe(port)
})

test('the next keeper gives the same answers on the same port', async () => {
  const resolver = newResolver()
  const port = await resolver.open(ADDRESS)
  await resolver.setNames(tableWith('10.0.1.2'))
  resolver.end()
  await vi.waitUntil(async () => (await askForWeb(port, 'A', 500)) === undefined)

  const successor = newResolver()
  successor.reopen()

  await vi.waitUntil(async () => (await askForWeb(port, 'A', 500)) === '10.0.1.2')
  expect(await successor.open(ADDRESS)).toBe(port)
})

test('after a crash the new thread has the latest table', async () => {
  const resolver = newResolver()
  const port = await resolver.open(ADDRESS)
  // The malformed address in this name table crashes the resolver's thread on purpose. Managers
  // never assign such an address.
  await resolver.setNames(tableWith('no:address'))
  expect(await askForWeb(port, 'AAAA', 500)).toBeUndefined()

  await resolver.setNames(tableWith('10.0.1.2'))

  await vi.waitUntil(async () => (await askForWeb(port, 'A', 500)) === '10.0.1.2')
})

test('an invalid table is refused, and the old one stays', async () => {
  const resolver = newResolver()
  const port = await resolver.open(ADDRESS)
  await resolver.setNames(tableWith('10.0.1.2'))

  await expect(resolver.setNames('{"networks":[{}],"askers":[]}')).rejects.toMatchObject({
    code: 'invalid-argument',
    message: expect.stringContaining('"id"'),
  })

  expect(await askForWeb(port)).toBe('10.0.1.2')
})

test('an address that the node does not have is refused', async () => {
  await expect(newResolver().open('192.0.2.1')).rejects.toMatchObject({
    code: 'failed-precondition',
  })
})
