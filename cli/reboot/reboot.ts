/**
 * `machine reboot` logs in to the machines, marks their nodes (`marks.ts`), and gives one after the
 * other its turn (`turn.ts`). It begins a turn only while all other nodes are healthy.
 */

import { defined } from '../../lib/assert.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { type Json, textAt } from '../../lib/json/json.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { REBOOT_REQUIRED_FILE } from '../../rules/node-reports.ts'
import type { Invocation } from '../command.ts'
import type { Context } from '../context/store.ts'
import { formatProblems } from '../machine/checks.ts'
import { printMachines } from '../machine/list.ts'
import type { Login } from '../machine/login.ts'
import { Logins } from '../machine/logins.ts'
import { forAll } from '../machine/prepare.ts'
import { Progress } from '../machine/progress.ts'
import { askDaemon, updateNode } from '../machine/remote-daemon.ts'
import { nameOfNode } from '../machine/removal-checks.ts'
import { findMachine, getChosenContext, unknownMachine } from '../machine/saved-machines.ts'
import { becomeRoot } from '../machine/sudo.ts'
import { parseSshAddress } from '../ssh/address.ts'
import { Managers } from '../upgrade/managers.ts'
import {
  findSkipped,
  isManager,
  judgeAccess,
  judgeRestart,
  listIncluded,
  sortForRestart,
} from '../upgrade/plan.ts'
import { readMs } from '../upgrade/time-limit.ts'
import { usageError } from '../usage-error.ts'
import {
  type Choice,
  findMark,
  hasTurn,
  isPending,
  judgeOtherRun,
  type Mark,
  planMarks,
  withMark,
} from './marks.ts'
import { type Reboot, readBootId, Turn } from './turn.ts'

const STOPPED =
  'The reboot has stopped, and touches no other host. To continue, run the command again: it reboots no host twice.'

type Job = Reboot & { readonly hosts: ReadonlyMap<string, Login> }

export async function rebootMachines(given: Invocation): Promise<void> {
  const { args, flags, world } = given
  if (flags.has('all') === args.length > 0)
    throw usageError('either name the machines, or give --all')
  const timeoutMs = readMs(flags, 'timeout', '15m')
  const context = getChosenContext(given)
  const progress = new Progress(world, flags)
  const logins = new Logins(world, progress)
  try {
    const { manager, nodes } = await logins.openManager(context.name, context.addresses)
    const skipped = findSkipped(flags.list('skip'), nodes)
    const chosen = listIncluded(args.length === 0 ? nodes : findNodes(args, context, nodes), {
      skipped,
    })
    const rest = listIncluded(nodes, { skipped }).filter((node) => !chosen.includes(node))
    const problems = [
      ...judgeAccess(chosen, context.machines, { skipped }),
      ...judgeOtherRun(rest, world.nowMs()),
    ]
    if (problems.length > 0)
      throw new SwarmError(
        'failed-precondition',
        `${formatProblems(problems)}\nNothing was rebooted.`,
      )
    const hosts = new Map<string, Login>()
    for (const id of chosen.map((node) => textAt(node, 'ID'))) {
      const { address } = defined(findMachine(context, id), 'the addresses have been checked')
      hosts.set(id, await logins.open(parseSshAddress(address)))
    }
    await becomeRoot([...new Set(hosts.values())], world)
    const others = chosen.filter(isManager).flatMap((node) => hosts.get(textAt(node, 'ID')) ?? [])
    const managers = new Managers([manager, ...others], world)
    const job = {
      world,
      progress,
      managers,
      hosts,
      skipped,
      timeoutMs,
      isForced: flags.has('force'),
    }
    // A run that cannot begin must leave no marks.
    await awaitHealthy(job, () => [])
    await markNodes(
      await forAll(chosen, (node) => examine(node, flags.has('if-required'), job)),
      job,
    )
    printMachines(world, flags, context, await takeTurns(job))
  } finally {
    await logins.close()
  }
}

function findNodes(
  names: readonly string[],
  context: Context,
  nodes: readonly Json[],
): readonly Json[] {
  const found = names.map((name) => {
    const node = nodes.find((each) => textAt(each, 'ID') === findMachine(context, name)?.nodeId)
    if (node === undefined) throw unknownMachine(context, name)
    return node
  })
  return [...new Set(found)]
}

async function examine(node: Json, isIfRequired: boolean, { hosts }: Job): Promise<Choice> {
  const login = defined(hosts.get(textAt(node, 'ID')), 'each chosen node has a login')
  if (textAt(await askDaemon(login, '/info'), 'Swarm', 'NodeID') !== textAt(node, 'ID'))
    throw new SwarmError(
      'failed-precondition',
      `${nameOfNode(node)}: its SSH address leads to another host: save the right one with 'tsswarm machine add USER@HOST'`,
    )
  // The file may be newer than the node's last report.
  const note = await login.run('the check', `[ ! -e ${REBOOT_REQUIRED_FILE} ] || echo required`)
  const isRequired =
    note.endsWith('required\n') ||
    (extensionsOf<'node'>(node).Description?.Outdated ?? []).length > 0
  return { node, bootId: await readBootId(login), isWanted: isRequired || !isIfRequired }
}

async function markNodes(choices: readonly Choice[], job: Job): Promise<void> {
  const { marks, isContinued } = planMarks(choices, job.world.nowMs())
  if (isContinued) job.progress.say('swarm', 'continuing a run that has not finished')
  for (const { node } of choices) {
    const mark = marks.get(node)
    if (mark === undefined) job.progress.say(nameOfNode(node), 'needs no reboot')
    else if (mark.bootId === '') job.progress.say(nameOfNode(node), 'has been rebooted already')
    else await setMark(node, mark, job)
  }
}

/** Returns the nodes at the end. The order is chosen anew for each turn, because leaders change. */
async function takeTurns(job: Job): Promise<readonly Json[]> {
  const { world, progress, hosts } = job
  const isChosen = (node: Json): boolean => hosts.has(textAt(node, 'ID'))
  // A node that an earlier run has drained comes first, so that no two are drained at once.
  const listPending = (nodes: readonly Json[]): readonly Json[] =>
    sortForRestart(nodes.filter(isChosen).filter(isPending)).toSorted(
      (a, b) => Number(hasTurn(b)) - Number(hasTurn(a)),
    )
  const release = world.onInterrupt(() => {
    progress.say('swarm', STOPPED)
    release()
    process.kill(process.pid, 'SIGINT')
  })
  try {
    for (;;) {
      const nodes = await awaitHealthy(job, listPending)
      const pending = listPending(nodes)
      const [node] = pending
      if (node === undefined) {
        for (const each of nodes.filter(isChosen).filter(findMark))
          await setMark(each, undefined, job)
        return nodes
      }
      progress.say(nameOfNode(node), `is next (machines left: ${pending.length})`)
      const login = defined(hosts.get(textAt(node, 'ID')), 'each chosen node has a login')
      await new Turn(login, node, defined(findMark(node), 'it is pending'), job).run(nodes)
    }
  } catch (cause) {
    throw new SwarmError('failed-precondition', `${messageOf(cause)}\n${STOPPED}`, { cause })
  } finally {
    release()
  }
}

/** Returns the nodes once one of the pending ones may be rebooted. */
function awaitHealthy(
  job: Job,
  listPending: (nodes: readonly Json[]) => readonly Json[],
): Promise<readonly Json[]> {
  return job.progress.during('swarm', 'checking', (tell) =>
    job.managers.awaitNodes((nodes) => {
      const problems = judgeRestart(nodes, job, listPending(nodes))
      if (problems[0] !== undefined) tell(`${problems[0].host}: ${problems[0].cause}`)
      return problems
    }, MINUTE_MS),
  )
}

async function setMark(node: Json, mark: Mark | undefined, { managers }: Job): Promise<void> {
  await managers.ask((login) =>
    updateNode(login, textAt(node, 'ID'), (spec) => withMark(spec, mark)),
  )
}
