/**
 * Runs one seed of the careless operator (docs/contributing/simulator.md). The operator sets up a
 * database as the guide says, and then types commands without looking while hosts fail. At the end
 * all hosts return, and a new deployment shows which data the database gets.
 */

import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { CHECKPOINT_COMMANDS, checkRewindsEnd, takeCheckpoint } from './checkpoint-commands.ts'
import { ISSUED } from './commands.ts'
import { CHECKPOINT_FAULTS, DISK_FAULTS, FAULTS, MIRROR_FAULTS, RELEASE_FAULTS } from './faults.ts'
import { editNode, join, listOutsiders } from './node-commands.ts'
import { type LongDeeds, Operator } from './operator.ts'
import { PREVIEW_COMMANDS, PREVIEW_DATA_COMMANDS } from './preview-commands.ts'
import { RELEASE_COMMANDS } from './release-commands.ts'
import { checkListing, checkMirrors, checkOutlooks } from './reports.ts'
import { createSecret, deploy } from './service-commands.ts'
import { Swarm } from './swarm.ts'
import {
  addDestination,
  backUpSwarm,
  PRODUCTION_COMMANDS,
  setProduction,
} from './swarm-commands.ts'
import { acceptOtherCode, IMPORT_COMMANDS } from './volume-commands.ts'

const ALWAYS = ['stack deploy', 'stack deploy --expires', 'stack rollback --with-data --at']
/** The other deeds of a story that is about releases. */
const BESIDE_RELEASES = ['stack rollback', 'service rollback', 'service update', 'reboot']
const STORY_MS = 240_000
const PAUSES_MS = [250, 250, 1_000, 3_000, 8_000, 15_000] as const
/** The operator often comes to a fault only when the swarm has dealt with it. */
const FAULT_PAUSES_MS = [250, 3_000, 15_000, 60_000] as const

export type CarelessOutcome = {
  readonly violations: readonly string[]
  readonly counts: ReadonlyMap<string, number>
}

export async function runCareless(
  seed: number,
  onTrace?: (line: string) => void,
): Promise<CarelessOutcome> {
  const swarm = new Swarm(seed, onTrace)
  const operator = new Operator(swarm)
  try {
    setUp(operator)
    await play(operator)
    repair(operator)
    if (swarm.checkpointWatcher) checkRewindsEnd(operator)
    if (swarm.hasMirrors) checkMirrors(swarm)
    if (swarm.hasPreviews) swarm.expiries.checkEnded()
    swarm.watcher.checkSwitches()
    swarm.claims.checkPoints()
    for (const name of operator.shop.names) checkListing(swarm, name)
    swarm.told.checkNotifications()
  } catch (error) {
    swarm.violation(`${error instanceof Error ? error.stack : error}`)
  }
  return { violations: [...swarm.violations], counts: swarm.counts }
}

function setUp(operator: Operator): void {
  const { swarm } = operator
  for (const host of swarm.hosts) host.start()
  swarm.run(2_000)
  operator.do('secret create', createSecret)
  operator.do('notify add', addDestination)
  if (swarm.isAboutReleases || (swarm.hasProduction && operator.random.integer(4) > 0))
    operator.do('swarm update --production', setProduction)
  swarm.run(250)
  if (operator.random.integer(8) === 0) operator.do('backup create', backUpSwarm)
  operator.do('stack deploy', deploy)
  swarm.run(22_000)
  if (swarm.checkpointWatcher) operator.do('stack checkpoint', takeCheckpoint)
  operator.do('backup create', backUpSwarm)
}

async function play(operator: Operator): Promise<void> {
  const { swarm, draw } = operator
  const deeds = Object.entries(listDeeds(swarm))
    .filter(([name]) => isChosen(operator, name))
    .flatMap(([name, [weight, act]]) => Array.from({ length: weight }, () => ({ name, act })))
  while (swarm.schedule.nowMs < STORY_MS) {
    const { name, act } = draw(...deeds)
    checkOutlooks(swarm)
    await operator.perform(name, act)
    swarm.run(draw<number>(...(name in FAULTS ? FAULT_PAUSES_MS : PAUSES_MS)))
  }
  operator.isDone = true
}

/** Each seed leaves out half of the deeds, so that the others meet more often. */
function isChosen({ swarm, random }: Operator, name: string): boolean {
  if (swarm.isAboutReleases && (name in RELEASE_COMMANDS || name in RELEASE_FAULTS)) return true
  const isOffered =
    !swarm.isAboutReleases || BESIDE_RELEASES.includes(name) || name in CHECKPOINT_COMMANDS
  return isOffered && (ALWAYS.includes(name) || random.split(name).integer(2) === 0)
}

function listDeeds(swarm: Swarm): LongDeeds {
  return {
    ...ISSUED,
    ...FAULTS,
    ...(swarm.hasMirrors && MIRROR_FAULTS),
    ...(swarm.hasProduction && PRODUCTION_COMMANDS),
    ...(swarm.hasPreviews && PREVIEW_COMMANDS),
    ...(swarm.hasImports && IMPORT_COMMANDS),
    ...(swarm.hasDiskFaults && DISK_FAULTS),
    ...(swarm.checkpointWatcher && {
      ...CHECKPOINT_COMMANDS,
      ...CHECKPOINT_FAULTS,
      ...PREVIEW_DATA_COMMANDS,
    }),
    ...(swarm.hasReleases && { ...RELEASE_COMMANDS, ...RELEASE_FAULTS }),
  }
}

function repair(operator: Operator): void {
  const { swarm } = operator
  swarm.trace('all is repaired')
  swarm.network.heal()
  swarm.jobFailure = 0
  swarm.repositoryDownUntilMs = 0
  for (const { volumes } of swarm.hosts) volumes.disk.heal()
  const run = (seconds: number): void => {
    for (let second = 0; second < seconds; second++) {
      for (const host of swarm.hosts) host.start()
      swarm.run(1_000)
    }
  }
  run(15)
  for (const host of listOutsiders(operator)) join(operator, host)
  for (const { id, spec } of operator.view.nodes.list())
    if (spec?.availability !== 'active')
      operator.do('node update', () => editNode(operator, id, { availability: 'active' }))
  const sinceMs = operator.view.timeMs
  operator.do('stack deploy', deploy)
  run(40)
  // A host that joins again is too late for this deployment's point, so a user would try once more.
  const isRefused = ({ checkpoints }: SwarmVolume): boolean =>
    checkpoints !== undefined && checkpoints.deployedMs >= sinceMs && checkpoints.refusal !== ''
  if ([...operator.view.volumes.list()].some(isRefused)) {
    operator.do('stack deploy', deploy)
    run(40)
  }
  if (acceptOtherCode(operator)) run(40)
  if (swarm.hosts.some(({ volumes }) => volumes.listMounted().length > 0))
    swarm.count('databases that run at the end')
}
