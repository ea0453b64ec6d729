/** Tests that backups follow each deployment, and that a restore of the swarm pairs code with its own data. */
import { describe, expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { BackupSwarm } from '../../../test/backup-swarm.ts'
import { volumeNode } from '../../../test/volume-swarm.ts'
import { listVolumeProblems } from '../../model/volumes/problems.ts'
import { forecastRestore } from '../../restore/forecast.ts'
import { sortOldNodes } from '../../restore/old-nodes.ts'
import { listRestoreChanges } from '../../restore/restored-state.ts'

const SHOP = { db: {}, web: { mounts: ['files'] } }
const NAMES = ['data', 'files']

function open(): BackupSwarm {
  const swarm = new BackupSwarm()
  swarm.open(SHOP).pass(10 * MINUTE_MS)
  return swarm
}

/** Deploys `v2`, whose backups do not reach the repository. */
function deployUnsaved(swarm: BackupSwarm, names = NAMES): void {
  for (const name of names) swarm.unsaved.add(name)
  swarm.deploy('v2', SHOP)
  swarm.pass(5 * MINUTE_MS)
}

function restore(swarm: BackupSwarm) {
  swarm.lose()
  swarm.pass(5 * MINUTE_MS)
  const outcomes = NAMES.map((name) => swarm.volume(name).outcomes.find(({ error }) => !error))
  const found = listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)
  return {
    data: outcomes.map((each) => swarm.repository.find(({ id }) => id === each?.snapshot)?.data),
    images: [...new Set(swarm.starts.map((each) => each.split(' ')[1]))],
    facts: outcomes[0]?.facts,
    problems: found.map(({ message }) => message).join(),
  }
}

function forecast({ view, wallMs }: BackupSwarm): string | undefined {
  const host = volumeNode('new')
  const old = sortOldNodes(view, host, [])
  return forecastRestore(view, { host, old, wallMs, missingImages: [] }).volumes[0]?.text
}

describe('a deployment', () => {
  test('is followed by backups that name its revision, once its migration has ended', () => {
    const swarm = open()
    const count = swarm.repository.length

    swarm.deploy('v2', { ...SHOP, migrate: { mode: 'job', mounts: [] } })
    swarm.pass(5 * MINUTE_MS)
    expect(swarm.repository).toHaveLength(count)
    swarm.data.set('data', 'migrated')
    swarm.exit('shop_migrate', 'complete')
    swarm.pass(2 * MINUTE_MS)

    const made = swarm.repository
      .slice(count)
      .map(({ data, stack }) => `${data} ${stack?.revision}`)
    expect(made.toSorted()).toEqual(['migrated 2', 'v2 2'])
  })

  test('ends before a backup stops its tasks', () => {
    const swarm = new BackupSwarm({ btrfs: false })

    swarm.deploy('v1', { db: {}, migrate: { mode: 'job', mounts: [] } })
    swarm.pass(5 * MINUTE_MS)
    swarm.exit('shop_migrate', 'complete')
    swarm.pass(2 * MINUTE_MS)

    expect(swarm.repository.map(({ stack }) => stack?.revision)).toEqual([1])
  })

  test('that only scales a service causes no backup', () => {
    const swarm = open()
    swarm.answered.length = 0

    swarm.deploy('v1', { ...SHOP, web: { ...SHOP.web, replicas: 2 } })
    swarm.pass(5 * MINUTE_MS)

    expect(swarm.answered.filter(({ kind }) => kind === 'backup')).toEqual([])
  })

  test('leaves the backup that is its way back with the revision before it', () => {
    const swarm = new BackupSwarm({})
    swarm.open().pass(10 * MINUTE_MS)
    const count = swarm.repository.length

    swarm.deploy('v2')
    swarm.pass(5 * MINUTE_MS)

    const made = swarm.repository
      .slice(count)
      .map(({ data, stack }) => `${data} ${stack?.revision}`)
    expect(made).toEqual(['v1 1', 'v2 2'])
  })
})

describe('a restore of the swarm', () => {
  test('soon after a deployment has its code and its data', () => {
    const swarm = open()
    swarm.deploy('v2', SHOP)
    swarm.pass(2 * MINUTE_MS)

    expect(forecast(swarm)).toMatch(/^gets its latest backup from \S+$/)
    expect(restore(swarm)).toMatchObject({ data: ['v2', 'v2'], images: ['v2'] })
  })

  test.each([[NAMES], [['files']]])(
    'starts only the former revision if %j lack a backup of the last one',
    (names) => {
      const swarm = open()
      deployUnsaved(swarm, names)

      const { data, images, facts, problems } = restore(swarm)

      expect([data, images, facts?.returnedRevision]).toEqual([['v1', 'v1'], ['v1'], 1])
      expect(facts?.newerWallMs).toSatisfy((ms) => ms > 0 === (names.length === 1))
      expect(problems).toContain('stack shop went back to revision 1')
    },
  )

  test('names a backup that is older than the data which its partner has kept', () => {
    const swarm = open()
    swarm.move('n3', 'files')
    swarm.pass(10 * MINUTE_MS)
    const object = { ...swarm.volume('files'), mirror: undefined, standbys: [] }
    swarm.write([{ kind: 'update', table: 'volumes', object }])
    const { view, wallMs } = swarm
    const host = volumeNode('new', { backupSets: true })
    const old = sortOldNodes(view, host, ['n1'])
    const { warnings } = forecastRestore(view, { host, old, wallMs, missingImages: [] })

    swarm.changeLeader()
    swarm.write(listRestoreChanges(view, host, old, wallMs))
    swarm.put(volumeNode('n1', { mirrors: true }))
    swarm.pass(5 * MINUTE_MS)

    const found = listVolumeProblems(swarm.view, swarm.volume('files'), swarm.wallMs)
    expect(found.map(({ message }) => message).join()).toMatch(
      /volume files may not fit .* older than the data that has survived in data/,
    )
    expect(warnings.join('\n')).toMatch(/not from one instant: shop$/m)
  })

  test('says in its forecast that the stack goes back', () => {
    const swarm = open()
    deployUnsaved(swarm)

    expect(forecast(swarm)).toContain('its stack goes back to revision 1')
  })

  test.each([
    [0, 'v1', ''],
    [4 * HOUR_MS, 'v2', 'revision 2 of stack shop, which the backup of the swarm lacks'],
  ])('takes older data for its services only if that loses little (%i)', (ms, word, misfit) => {
    const swarm = open()
    const [first, second] = swarm.repository.slice(-2)
    const wallMs = swarm.wallMs + ms
    for (const each of [first, second].flatMap((each) => each ?? [])) {
      const stack = each.stack && { ...each.stack, code: 'later', revision: 2, setId: 'later' }
      swarm.repository.push({ ...each, id: `f${each.id}`, data: 'v2', wallMs, stack })
    }

    const { data, facts, problems } = restore(swarm)

    expect(data).toEqual([word, word])
    expect(facts?.misfit.replace('it was written by ', '')).toBe(misfit)
    expect(problems.includes('may not fit its services')).toBe(misfit !== '')
  })

  test('takes backups of the previous release, and names a deployment since', () => {
    const swarm = open()
    deployUnsaved(swarm)
    const plain = swarm.repository.splice(0).map((each) => ({ ...each, stack: undefined }))
    swarm.repository.push(...plain)

    const { data, images, facts } = restore(swarm)

    expect([data, images]).toEqual([['v1', 'v1'], ['v2']])
    expect(facts?.misfit).toBe('it was backed up before the last deployment of stack shop')
  })
})
