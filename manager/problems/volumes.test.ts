/** Tests what `tsswarm doctor` and `service ps` say about volumes that have a home. */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import type { Node, Task, VolumeSupport } from '../../proto/gen/objects.ts'
import {
  emptyBackupDestination,
  emptyBackupSettings,
  emptyDisconnect,
  emptyMount,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../proto/gen/specs.ts'
import {
  emptyBackupStatus,
  emptyKeptCopy,
  emptySwarmVolume,
  emptyVolumeFailure,
  emptyVolumeMirror,
  emptyVolumeOperation,
  emptyVolumeOutcome,
  emptyVolumeUsage,
  type SwarmVolume,
} from '../../proto/gen/volumes.ts'
import { cluster, node, type Part, service, storeWith, task } from '../../test/build.ts'
import { listNow, summarize } from '../../test/problems.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'
import type { View } from '../store/view.ts'
import { newFacts } from './facts.ts'
import { arrangeProblems } from './problem-list.ts'
import { checkVolumes } from './volumes.ts'

const NOW_MS = 100 * DAY_MS
const SPEC = { container: { mounts: [{ ...emptyMount, type: 'volume', source: 'data' }] } } as const
const DATA: SwarmVolume = {
  ...emptySwarmVolume,
  id: 'v1',
  name: 'data',
  nodeId: 'h1',
  epoch: 1,
  users: [{ serviceId: 'db', slot: 0 }],
}

type Scene = {
  readonly volume?: Partial<SwarmVolume>
  readonly h1?: Part<Node> | 'removed'
  readonly h2?: Part<Node>
  readonly task?: Part<Task>
  readonly isFenced?: boolean
}

const DOWN: Part<Node> = { status: { state: 'down' } }
const DRAINED: Part<Node> = { spec: { availability: 'drain' } }
const OK: readonly string[] = []

function has(support: Partial<VolumeSupport>): Part<Node> {
  const all = { rsync: true, btrfs: true, restic: true, volumes: [], isPartial: false }
  return { description: { volumeSupport: { ...all, ...support } } }
}

function viewOf({ volume, h1 = {}, h2 = {}, task: part, isFenced }: Scene): View {
  const disconnect = isFenced ? { ...emptyDisconnect, stopAfterMs: 10_000 } : undefined
  const host = (id: string, given: Part<Node>): Node => node({ id, ...has({}), ...given })
  const status = { state: 'running' } as const
  return storeWith({
    clusters: [cluster()],
    nodes: [...(h1 === 'removed' ? [] : [host('h1', h1)]), host('h2', h2)],
    services: [service({ id: 'db', spec: { task: { ...SPEC, disconnect } } })],
    tasks: [task({ serviceId: 'db', nodeId: 'h1', spec: SPEC, status, ...part })],
    volumes: [{ ...DATA, ...volume }],
  }).view()
}

function judge(scene: Scene): readonly string[] {
  const { problems } = checkVolumes(newFacts(viewOf(scene), NOW_MS))
  return arrangeProblems(problems, 0).map(
    (each) => `${summarize(each)}${each.fix && ` | ${each.fix}`}`,
  )
}

function set(settings: Partial<VolumeSettings>): Partial<SwarmVolume> {
  return { settings: { ...emptyVolumeSettings, ...settings } }
}

function withStandby(ageMs: number, more: Partial<VolumeSettings> = {}): Partial<SwarmVolume> {
  return {
    ...set({ standbys: 1, intervalMs: 5_000, ...more }),
    hasSnapshots: true,
    standbys: [
      { momentId: '', nodeId: 'h2', snapshot: 's', takenMs: 1, takenWallMs: NOW_MS - ageMs },
    ],
  }
}

function withBackups(status: Partial<typeof emptyBackupStatus>): Partial<SwarmVolume> {
  return {
    ...set({
      backup: { ...emptyBackupSettings, destination: emptyBackupDestination, everyMs: HOUR_MS },
    }),
    backups: { ...emptyBackupStatus, scheduledWallMs: 1, succeededWallMs: NOW_MS, ...status },
  }
}

const waiting = (error: string): Part<Task> => ({ nodeId: '', status: { state: 'pending', error } })
const failing = (count: number): Partial<SwarmVolume> => ({
  ...withStandby(9_000),
  failures: [{ ...emptyVolumeFailure, nodeId: 'h2', kind: 'copy', error: 'no space', count }],
})
const filled = (usedBytes: number): Scene => ({
  volume: { usage: { ...emptyVolumeUsage, usedBytes, capacityBytes: 100 } },
})
const FAILED_MOVE: Partial<SwarmVolume> = {
  outcomes: [{ ...emptyVolumeOutcome, cause: 'drain', toNodeId: 'h2', error: 'h2: no space' }],
}
const DIVERGED = { ...emptyKeptCopy, nodeId: 'h2', reason: 'diverged' } as const
const REPLACEMENT = {
  ...emptyVolumeOutcome,
  kind: 'adopt',
  cause: 'lost-home',
  fromNodeId: 'h2',
  toNodeId: 'h1',
  endedWallMs: NOW_MS,
} as const
const REPLACED = { outcomes: [REPLACEMENT], copies: [DIVERGED] }
const SAME_NAME = has({
  volumes: [
    { name: 'data', hasOptions: false, hasPlugin: false, hasUnclaimedFiles: false, database: '' },
  ],
})
const MISSING: Part<Task> = { status: { state: 'preparing', error: 'volume data is missing' } }

test.each<[string, Scene]>([
  ['a plain volume', { h1: SAME_NAME }],
  ['a standby that is a little late', { volume: withStandby(60_000) }],
  ['a single failed copy', { volume: failing(1) }],
  ['a punctual backup', { volume: withBackups({}) }],
  ['a volume that is 80% full', filled(80)],
  ['a failed move whose drain is over', { volume: FAILED_MOVE }],
  ['a node that lacks programs that no volume needs', { h1: has({ btrfs: false, restic: false }) }],
  ['an unused volume on a node that is down', { h1: DOWN, volume: { users: [] } }],
  [
    'the old copy after a move',
    { h2: SAME_NAME, volume: { copies: [{ ...DIVERGED, reason: 'moved' }] } },
  ],
  ['discarded data', { volume: { ...REPLACED, copies: [{ ...DIVERGED, untilMs: 1 }] } }],
  ['copies of a per-node volume', { h2: SAME_NAME, volume: set({ perNode: true }) }],
  [
    'an error about another volume',
    { task: { status: { state: 'preparing', error: 'volume data2 is missing' } } },
  ],
  [
    'an old failure of a single backup',
    { volume: { backups: { ...emptyBackupStatus, error: 'x', failedWallMs: 1 } } },
  ],
])('%s causes no finding', (_name, scene) => {
  expect(judge(scene)).toEqual(OK)
})

test.each<[string, Scene, RegExp]>([
  [
    'a home that is down',
    { h1: DOWN },
    /^problem volume data lives on h1, which is down, so service db must wait \| start that node, or .*adopt data NODE --empty/,
  ],
  [
    'a lost home with a standby',
    { h1: DOWN, volume: withStandby(HOUR_MS) },
    /^problem .* must wait \| .*volume promote data/,
  ],
  [
    'a removed home',
    { h1: 'removed' },
    /^problem .* which was removed, .* \| if the host has joined again/,
  ],
  [
    'a removed home without users',
    { h1: 'removed', volume: { users: [] } },
    /^warning .*volume forget data/,
  ],
  [
    'a copy that a task misses',
    { task: MISSING },
    /^problem h1 has no usable copy of volume data: volume data is missing \| .*adopt data h1 --empty/,
  ],
  [
    'a missing copy with a standby',
    { task: MISSING, volume: withStandby(0) },
    /promote data --force/,
  ],
  [
    'a copy that a job misses',
    {
      task: waiting(''),
      volume: { failures: [{ ...emptyVolumeFailure, nodeId: 'h1', error: 'gone' }] },
    },
    /^problem h1 has no usable copy of volume data: gone/,
  ],
  [
    'a failed restore',
    {
      volume: {
        nodeId: '',
        needsRestore: true,
        outcomes: [{ ...emptyVolumeOutcome, kind: 'restore', error: 'wrong password' }],
      },
    },
    /^problem the restore of volume data failed: wrong password/,
  ],
  [
    'a failed backup',
    { volume: withBackups({ error: 'wrong password', failedWallMs: 1 }) },
    /^problem the last backup of volume data failed: wrong password \| the last good backup is 0s old/,
  ],
  [
    'an overdue backup',
    { volume: withBackups({ succeededWallMs: NOW_MS - 3 * HOUR_MS }) },
    /^problem the backup of volume data is 2h0m0s overdue/,
  ],
  [
    'a missing standby',
    { volume: set({ standbys: 1 }) },
    /^warning volume data has 0 of 1 standbys/,
  ],
  [
    'a standby that is down',
    { h2: DOWN, volume: withStandby(9_500) },
    /^problem the standby of volume data on h2 is down, and its copy is 9s old/,
  ],
  ['a failing standby', { volume: failing(2) }, /^problem .* on h2 fails, .*: no space/],
  [
    'a late standby',
    { volume: withStandby(66_000) },
    /^problem .* is behind: its copy is 1m6s old, and the interval is 5s/,
  ],
  [
    'a standby beyond max-loss',
    { volume: withStandby(31_000, { maxLossMs: 30_000 }), isFenced: true },
    /^problem .* would not fail over, .* may lack \d+s of writes, and max-loss is 30s/,
  ],
  [
    'max-loss without a fence',
    { volume: withStandby(1_000, { maxLossMs: 30_000 }) },
    /^problem .* would not fail over, because service db has no fence \| .*stop-after 10s db/,
  ],
  [
    'a hindrance',
    { volume: { hindrance: 'it cannot move, because there is no other node' } },
    /^problem volume data: it cannot move, because/,
  ],
  [
    'a move that waits',
    { volume: { hindrance: 'the job x must end first', operation: emptyVolumeOperation } },
    /^warning volume data is being moved, but the job/,
  ],
  [
    'a failed automatic move',
    { h1: DRAINED, volume: FAILED_MOVE },
    /^problem the automatic move of volume data to h2 failed: h2: no space/,
  ],
  ['a full volume', filled(81), /^warning volume data is 81% full: .*--size/],
  ['a volume with no room', filled(96), /^problem volume data is 96% full/],
  [
    'an old copy',
    { volume: { copies: [DIVERGED] } },
    /^warning h2 keeps an old copy .*discard data h2/,
  ],
  [
    'the same name on another node',
    { h2: SAME_NAME },
    /^warning .* h2 has an old copy .*volume rm data' on h2/,
  ],
  [
    'data that an earlier release has left behind',
    { volume: REPLACED },
    /^warning h2 keeps an old copy .*adopt data h2/,
  ],
  [
    'a service that cannot share the home',
    { volume: { ...set({ singleWriter: false }), otherServiceIds: ['db'] } },
    /^warning .* service db cannot be bound/,
  ],
  ['a home without rsync', { h1: has({ rsync: false }) }, /^warning h1 lacks rsync/],
  [
    'a home without restic',
    { h1: has({ restic: false }), volume: withBackups({}) },
    /^problem h1 lacks restic/,
  ],
  [
    'a home without btrfs',
    { h1: has({ btrfs: false }), volume: set({ snapshots: true }) },
    /^problem h1 lacks btrfs/,
  ],
  [
    'a missing external volume',
    {
      volume: { nodeId: '' },
      task: waiting('no suitable node (no usable node has the external volume data)'),
    },
    /^problem service db waits, because no usable node has the external volume data \|/,
  ],
  [
    'a missing external volume without a home',
    { task: waiting('no suitable node (the external volume logs does not exist on its node)') },
    /^problem service db waits, because the external volume logs/,
  ],
])('%s causes one finding', (_name, scene, expected) => {
  expect(judge(scene)).toEqual([expect.stringMatching(expected)])
})

test('a swarm without volumes has no finding about them', () => {
  expect(checkVolumes(newFacts(storeWith({ nodes: [node()] }).view(), NOW_MS)).problems).toEqual([])
})

test('a lost home and the service that waits for it follow the node', () => {
  const view = viewOf({ h1: DOWN, task: waiting('no suitable node (some reason)') })

  expect(listNow(view, NOW_MS)).toMatchObject([
    {
      key: 'node h1',
      consequences: [
        { check: 'volumes', fix: expect.stringContaining('start that node') },
        { title: '"db" has 0 of 1 tasks running', cause: 'it waits for volume data' },
      ],
    },
  ])
})

test('a service that waits for the move of its volume is only a warning', () => {
  const volume = { operation: { ...emptyVolumeOperation, phase: 'finishing' } } as const
  const view = viewOf({ volume, task: waiting('no suitable node (some reason)') })

  expect(listNow(view, NOW_MS).map(summarize)).toEqual([
    'warning "db" has 0 of 1 tasks running: volume data is being moved',
  ])
})

test('a caller who may not read nodes does not take the home for removed', () => {
  const view = storeWith({ volumes: [DATA] }).view()

  expect(listVolumeProblems(view, DATA, NOW_MS)).toEqual([])
})

test('a mirror that is down is an effect of its node', () => {
  const mirror = { ...emptyVolumeMirror, nodeId: 'h2', hasBeenComplete: true }
  const view = viewOf({ h2: DOWN, volume: { ...set({ mirrors: 1 }), mirror } })

  const listed = listNow(view, NOW_MS).filter(({ severity }) => severity === 'problem')

  expect(listed.map(({ subject }) => subject.kind)).toEqual(['node'])
  expect(listed[0]?.consequences.map(summarize).join()).toContain('only one complete copy')
})

test('a mirror on a node that shuts down is not listed before that node', () => {
  const mirror = { ...emptyVolumeMirror, nodeId: 'h2', hasBeenComplete: true }
  const volume = { ...set({ mirrors: 1 }), mirror }
  const delayOf = (isShuttingDown: boolean) =>
    checkVolumes(
      newFacts(viewOf({ h2: { description: { isShuttingDown } }, volume }), NOW_MS),
    ).problems.map(({ delayMs }) => delayMs)

  expect([delayOf(false), delayOf(true)]).toEqual([[5_000], [120_000]])
})
