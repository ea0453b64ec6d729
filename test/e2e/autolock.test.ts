/**
 * Tests autolock with real daemons. The three managers encrypt the keys on their disks, so they
 * need the unlock key after a restart. The tests also rotate the unlock key, and promote and demote
 * managers.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { asJson } from './cluster.ts'
import { ProcessCluster, type ProcessHost } from './process-cluster.ts'

const cluster = new ProcessCluster(95, 3)
const [first, second, third] = [cluster.host(1), cluster.host(2), cluster.host(3)]

beforeAll(() => cluster.form())
afterAll(() => cluster.close())

async function update(query: string, isLocked: boolean): Promise<void> {
  const swarm = asJson(await cluster.call(first, 'GET', '/swarm'))
  const version = String(asJson(swarm['Version'])['Index'])
  await cluster.call(first, 'POST', `/swarm/update?version=${version}${query}`, {
    ...asJson(swarm['Spec']),
    EncryptionConfig: { AutoLockManagers: isLocked },
  })
}

async function findKey(): Promise<string> {
  return String(asJson(await cluster.call(first, 'GET', '/swarm/unlockkey'))['UnlockKey'])
}

function listSecrets({ stateDirectory }: ProcessHost): readonly string[] {
  const known = ['agent.key', 'locked', 'node.pem', 'raft.key']
  return readdirSync(join(stateDirectory, 'identity')).filter((name) => known.includes(name))
}

function readLocked({ stateDirectory }: ProcessHost): Buffer {
  return readFileSync(join(stateDirectory, 'identity', 'locked'))
}

async function stateOf(host: ProcessHost): Promise<unknown> {
  return (await cluster.info(host))['LocalNodeState']
}

async function restart(host: ProcessHost): Promise<void> {
  await cluster.end(host, 'SIGKILL')
  await cluster.start(host)
}

async function setRole(nodeId: string, role: 'manager' | 'worker'): Promise<void> {
  const node = asJson(await cluster.call(first, 'GET', `/nodes/${nodeId}`))
  const version = String(asJson(node['Version'])['Index'])
  const spec = { ...asJson(node['Spec']), Role: role }
  await cluster.call(first, 'POST', `/nodes/${nodeId}/update?version=${version}`, spec)
}

async function untilSecrets(host: ProcessHost, names: readonly string[]): Promise<void> {
  await expect.poll(() => listSecrets(host)).toEqual(names)
}

test('a manager with autolock needs the key after a start', async () => {
  await update('', true)
  for (const host of cluster.hosts) await untilSecrets(host, ['locked'])
  const key = await findKey()
  expect(key).toMatch(/^SWMKEY-1-/)

  await restart(second)

  expect(await stateOf(second)).toBe('locked')
  await expect(cluster.call(second, 'GET', '/nodes')).rejects.toThrow(
    /encrypted and needs to be unlocked/,
  )
  await expect(cluster.call(second, 'POST', '/swarm/init', {})).rejects.toThrow(/encrypted/)
  await expect(cluster.call(second, 'POST', '/swarm/leave')).rejects.toThrow(/encrypted/)
  const wrong = `SWMKEY-1-${'A'.repeat(43)}`
  await expect(cluster.call(second, 'POST', '/swarm/unlock', { UnlockKey: wrong })).rejects.toThrow(
    'invalid key provided',
  )
  await cluster.call(second, 'POST', '/swarm/unlock', { UnlockKey: key })

  await cluster.untilManagers(first, 3)
  expect(await stateOf(second)).toBe('active')
  await expect(cluster.call(second, 'POST', '/swarm/unlock', { UnlockKey: key })).rejects.toThrow(
    'swarm is not locked',
  )
})

test('a rotated key unlocks managers that were up, the old key one that was down', async () => {
  const old = await findKey()
  await cluster.end(second, 'SIGKILL')
  await update('&rotateManagerUnlockKey=true', true)
  const key = await findKey()
  expect(key).not.toBe(old)
  const sealedBefore = readLocked(second)

  await cluster.start(second)
  await expect(cluster.call(second, 'POST', '/swarm/unlock', { UnlockKey: key })).rejects.toThrow(
    'invalid key provided',
  )
  await cluster.call(second, 'POST', '/swarm/unlock', { UnlockKey: old })
  await cluster.untilManagers(first, 3)

  await expect.poll(() => readLocked(second).equals(sealedBefore)).toBe(false)

  await restart(second)
  await cluster.call(second, 'POST', '/swarm/unlock', { UnlockKey: key })
  await cluster.untilManagers(first, 3)
})

test('a worker is not locked, and a locked manager can leave without the key', async () => {
  const nodeId = String((await cluster.info(third))['NodeID'])
  await setRole(nodeId, 'worker')
  await untilSecrets(third, ['agent.key', 'node.pem', 'raft.key'])
  await setRole(nodeId, 'manager')
  await untilSecrets(third, ['locked'])

  await restart(third)
  await cluster.call(third, 'POST', '/swarm/leave?force=1')

  expect(await stateOf(third)).toBe('inactive')
  expect(existsSync(join(third.stateDirectory, 'identity'))).toBe(false)
})

test('managers start without a key after autolock was disabled', async () => {
  await update('', false)
  for (const host of [first, second])
    await untilSecrets(host, ['agent.key', 'node.pem', 'raft.key'])
  expect(await findKey()).toBe('')

  await restart(second)

  expect(await stateOf(second)).toBe('active')
})
