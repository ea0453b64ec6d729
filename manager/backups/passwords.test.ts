/** Tests that no single command takes away a password that a repository needs. */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { emptySecretUpdate } from '../../proto/gen/control.ts'
import type { Secret } from '../../proto/gen/objects.ts'
import { backupTo, VolumeSwarm } from '../../test/volume-swarm.ts'
import { getProduction } from '../model/production.ts'
import { listVersions } from '../model/references.ts'

function getSecret(swarm: VolumeSwarm, name: string): Secret {
  return defined(listVersions(swarm.view, 'secret', name).at(-1), 'the secret is there')
}

function update(swarm: VolumeSwarm, name: string, byte: number): void {
  const { id, meta, spec } = getSecret(swarm, name)
  const asked = { id, version: meta?.version ?? 0, spec: spec && { ...spec, data: toBytes(byte) } }
  const secretUpdate = { ...emptySecretUpdate, ...asked, replaceData: true }
  swarm.send({ kind: 'secretUpdate', secretUpdate })
  swarm.pass(MINUTE_MS)
}

function toBytes(byte: number): Uint8Array {
  return new Uint8Array([byte])
}

test("a volume's jobs get the former passwords too, the newest first", () => {
  const swarm = new VolumeSwarm()
  swarm.create('db', { settings: { snapshots: true, backup: backupTo() } })

  update(swarm, 'pw', 2)
  update(swarm, 'pw', 3)
  swarm.ask({ kind: 'backup', backup: { settings: undefined, startAgain: false } })

  expect(swarm.answered.findLast(({ kind }) => kind === 'backup')?.access).toMatchObject({
    password: toBytes(3),
    formerPasswords: [toBytes(2), toBytes(1)],
  })
})

test('the former keys of a destination are not kept', () => {
  const swarm = new VolumeSwarm().protect('s3:host/bucket', toBytes(1))
  const name = `tsswarm-${getProduction(swarm.view).id}-keys`
  swarm.create('db')

  update(swarm, name, 2)

  expect(listVersions(swarm.view, 'secret', name)).toHaveLength(1)
})

test('the password in the recovery file cannot be replaced', () => {
  const swarm = new VolumeSwarm().protect()
  const name = `tsswarm-${getProduction(swarm.view).id}-swarm-password`

  expect(() => update(swarm, name, 2)).toThrow('the recovery file holds')
})

test('the password of a volume that no service mounts cannot be removed', () => {
  const swarm = new VolumeSwarm().protect()
  const remove = (): unknown => swarm.send({ kind: 'secretRemove', secretRemove: { id: 'pw' } })
  swarm.create('db', { settings: { snapshots: true, backup: backupTo() } })
  swarm.remove('db')

  expect(remove).toThrow('tsswarm volume update data --no-backup')

  swarm.set({ snapshots: true })
  expect(remove).not.toThrow()
})
