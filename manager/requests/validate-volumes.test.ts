/** Tests what a service may declare about its volumes. */
import { expect, test } from 'vitest'
import { HOUR_MS } from '../../lib/clock.ts'
import { backupTo, VolumeSwarm, type Wanted } from '../../test/volume-swarm.ts'

const DECLARED = { source: 'data', external: false, settings: undefined }
const destination = { repository: '/backups', passwordSecret: 'other', credentialsSecret: '' }

test.each<[string, Wanted]>([
  ['volume data: the service does not mount it', { mounts: [], spec: { volumes: [DECLARED] } }],
  ['volume data: it is declared twice', { spec: { volumes: [DECLARED, DECLARED] } }],
  ['volume data: standbys must be at most 4', { settings: { standbys: 5 } }],
  ['a name per node or task', { mounts: ['d-{{.Node.ID}}'], settings: { snapshots: true } }],
  ['which a global service lacks', { mode: 'global', settings: { snapshots: true } }],
  ['max-loss needs --disconnect-stop-after', { settings: { standbys: 1, maxLossMs: HOUR_MS } }],
  ['secret for backups not found: other', { settings: { backup: backupTo({ destination }) } }],
])('a service is refused: %s', (message, wanted) => {
  expect(() => new VolumeSwarm().create('db', wanted)).toThrow(message)
})

test('the password of backups cannot be removed while a volume needs it', () => {
  const swarm = new VolumeSwarm()
  const removeSecret = (): unknown =>
    swarm.send({ kind: 'secretRemove', secretRemove: { id: 'pw' } })
  swarm.create('db', { settings: { backup: backupTo() } })
  expect(removeSecret).toThrow("secret 'pw' is in use by the backups of volume data")

  swarm.remove('db')
  expect(removeSecret).toThrow('--no-backup')
  swarm.set({})
  removeSecret()

  expect([...swarm.view.secrets.list()]).toEqual([])
})
