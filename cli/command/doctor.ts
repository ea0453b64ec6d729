/**
 * `tsswarm doctor` checks all nodes and prints any problems with suggested fixes (docs/doctor.md).
 * The daemon runs the checks and decides what counts as a problem. The exit code is 1 if any are
 * found. The report also says what the loss of a host would do to each service and volume.
 */
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import type { ExaminedJson, FindingJson, ProblemText } from '../../rules/api/problems.ts'
import type { Client } from '../client.ts'
import type { CommandSpec, Invocation, World } from '../command.ts'
import {
  countProblems,
  type ExaminedNode,
  formatExamination,
  SCOPE_ROLE,
} from '../pretty/examination.ts'
import { isOfSwarm } from '../pretty/outlooks.ts'
import { hasSeriousWeakness } from '../pretty/protection.ts'
import { canRedraw, newPaint } from '../text/colour.ts'
import { escapeLine } from '../text/control-characters.ts'
import { exitWith } from '../usage-error.ts'

/**
 * The number of reports per node: one about the node itself, and one about its connections to other
 * nodes.
 */
const REPORTS_PER_NODE = 2

export const doctorCommand: CommandSpec = {
  name: 'doctor',
  summary: 'Check all nodes for problems and suggest fixes',
  args: '',
  flags: [],
  examples: ['tsswarm doctor', 'tsswarm doctor --json'],
  run: examine,
}

async function examine(given: Invocation): Promise<void> {
  const { flags, world, client } = given
  const nodes = await examineNodes(given).catch((error: unknown) => {
    if (!isCode(error, 'permission-denied')) throw error
    return readOwnProblems(client)
  })
  const carrier = nodes.find(({ role }) => role === 'manager' || role === SCOPE_ROLE)
  const examined = await Promise.all(
    nodes.map(async (node) =>
      node === carrier ? withProtection(client, await withVolumes(client, node)) : node,
    ),
  )
  if (flags.has('json')) {
    const report = examined.map(({ id, name, role, findings, volumes, protection }) => ({
      ID: id,
      Name: name,
      Role: role,
      Findings: findings,
      Volumes: volumes,
      Protection: protection,
    }))
    world.print(JSON.stringify(report, undefined, 2))
  } else world.write(`${formatExamination(examined, newPaint(world), world.columns)}\n`)
  const isExposed = examined.some(({ protection }) => hasSeriousWeakness(protection))
  if (countProblems(examined) > 0 || isExposed) throw exitWith(1)
}

async function examineNodes({
  flags,
  world,
  client,
}: Invocation): Promise<readonly ExaminedNode[]> {
  const progress = flags.has('json') ? () => undefined : newProgress(world)
  let nodes: readonly ExaminedJson[] | undefined
  const findings = new Map<string, readonly FindingJson[]>()
  let heard = 0
  for await (const line of client.askForLines('POST /examine', {})) {
    if ('Nodes' in line) nodes = line.Nodes
    else {
      const id = line.ID
      findings.set(id, [...(findings.get(id) ?? []), ...line.Findings])
      heard += 1
    }
    const parts = (nodes?.length ?? 0) * REPORTS_PER_NODE
    progress(`examining ${nodes?.length ?? 0} nodes: ${Math.min(heard, parts)} of ${parts}`)
  }
  progress('')
  if (nodes === undefined) throw new SwarmError('internal', 'the daemon returned no nodes')
  return nodes.map((node) => ({
    id: node.ID,
    name: node.Name,
    role: node.Role,
    findings: findings.get(node.ID) ?? [],
  }))
}

/** The tests of nodes would reveal other stacks, but every token has its own list of problems. */
async function readOwnProblems(client: Client): Promise<readonly ExaminedNode[]> {
  const toFinding = (problem: ProblemText, more: Partial<FindingJson>): FindingJson => ({
    Check: problem.Check,
    Result: problem.Severity,
    Message: [problem.Title, problem.Cause].filter(Boolean).join(': '),
    Advice: problem.Fix,
    ...more,
  })
  const findings = (await client.ask('GET /problems', {})).flatMap((problem) => [
    toFinding(problem, { Key: problem.Key }),
    ...problem.Consequences.map((each) => toFinding(each, { Follows: problem.Key })),
  ])
  return [{ id: '', name: 'nodes', role: SCOPE_ROLE, findings }]
}

async function withVolumes(client: Client, node: ExaminedNode): Promise<ExaminedNode> {
  try {
    // A stale read also works without a leader.
    const all = await client.ask('GET /volumes', {}, { query: { consistency: 'stale' } })
    const volumes = all.filter(isOfSwarm).map((volume) => ({
      Name: volume.Name,
      Home: volume.Home,
      Outlook: volume.Outlook,
      Users: volume.Users,
    }))
    return { ...node, volumes }
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    const finding = { Check: 'volumes', Result: 'unknown', Message: messageOf(error), Advice: '' }
    return { ...node, findings: [...node.findings, finding] }
  }
}

async function withProtection(client: Client, node: ExaminedNode): Promise<ExaminedNode> {
  try {
    const protection = await client.ask('GET /protection', {}, { query: { consistency: 'stale' } })
    return { ...node, protection }
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    // A token may lack the right.
    if (isCode(error, 'permission-denied')) return node
    const finding = {
      Check: 'protection',
      Result: 'unknown',
      Message: messageOf(error),
      Advice: '',
    }
    return { ...node, findings: [...node.findings, finding] }
  }
}

/**
 * Returns a function that shows progress by redrawing a single line. It prints nothing without a
 * terminal.
 */
function newProgress(world: World): (text: string) => void {
  if (!canRedraw(world)) return () => undefined
  const lengthMax = (world.columns ?? 0) - 1
  return (text) => world.write(`\r\x1b[2K${escapeLine(text).slice(0, lengthMax)}`)
}
