/**
 * `tsswarm doctor` checks all nodes and prints any problems with suggested fixes (docs/doctor.md).
 * The daemon runs the checks and decides what counts as a problem. The exit code is 1 if any are
 * found. The report also says what each volume would lose.
 */
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import { at, type Json, type JsonObject, listAt, parseJson, textAt } from '../../lib/json/json.ts'
import type { Client } from '../client.ts'
import type { CommandSpec, Invocation, World } from '../command.ts'
import { readLines } from '../frames.ts'
import {
  countProblems,
  type ExaminedNode,
  formatExamination,
  SCOPE_ROLE,
} from '../pretty/examination.ts'
import { isOfSwarm } from '../pretty/outlooks.ts'
import { canRedraw, newPaint } from '../text/colour.ts'
import { escapeLine } from '../text/control-characters.ts'
import { exitWith } from '../usage-error.ts'
import { VOLUMES_PATH } from '../volume/calls.ts'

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
    nodes.map((node) => (node === carrier ? withVolumes(client, node) : node)),
  )
  if (flags.has('json')) {
    const report = examined.map(({ id, name, role, findings, volumes }) => ({
      ID: id,
      Name: name,
      Role: role,
      Findings: findings,
      Volumes: volumes,
    }))
    world.print(JSON.stringify(report, undefined, 2))
  } else world.write(`${formatExamination(examined, newPaint(world), world.columns)}\n`)
  if (countProblems(examined) > 0) throw exitWith(1)
}

async function examineNodes({
  flags,
  world,
  client,
}: Invocation): Promise<readonly ExaminedNode[]> {
  const progress = flags.has('json') ? () => undefined : newProgress(world)
  let nodes: readonly Json[] | undefined
  const findings = new Map<string, readonly Json[]>()
  let heard = 0
  for await (const { data } of readLines(
    client.stream('/tsswarm/v1/examine', { method: 'POST' }),
  )) {
    const line = parseJson(data.toString())
    if (at(line, 'Nodes') !== undefined) nodes = listAt(line, 'Nodes')
    else {
      const id = textAt(line, 'ID')
      findings.set(id, [...(findings.get(id) ?? []), ...listAt(line, 'Findings')])
      heard += 1
    }
    const parts = (nodes?.length ?? 0) * REPORTS_PER_NODE
    progress(`examining ${nodes?.length ?? 0} nodes: ${Math.min(heard, parts)} of ${parts}`)
  }
  progress('')
  if (nodes === undefined) throw new SwarmError('internal', 'the daemon returned no nodes')
  return nodes.map((node) => ({
    id: textAt(node, 'ID'),
    name: textAt(node, 'Name'),
    role: textAt(node, 'Role'),
    findings: findings.get(textAt(node, 'ID')) ?? [],
  }))
}

/** The tests of nodes would reveal other stacks, but every token has its own list of problems. */
async function readOwnProblems(client: Client): Promise<readonly ExaminedNode[]> {
  const toFinding = (problem: Json, more: JsonObject): Json => ({
    Check: textAt(problem, 'Check'),
    Result: textAt(problem, 'Severity'),
    Message: [textAt(problem, 'Title'), textAt(problem, 'Cause')].filter(Boolean).join(': '),
    Advice: textAt(problem, 'Fix'),
    ...more,
  })
  const findings = listAt(await client.get('/tsswarm/v1/problems')).flatMap((problem) => [
    toFinding(problem, { Key: at(problem, 'Key') }),
    ...listAt(problem, 'Consequences').map((each) =>
      toFinding(each, { Follows: at(problem, 'Key') }),
    ),
  ])
  return [{ id: '', name: 'nodes', role: SCOPE_ROLE, findings }]
}

async function withVolumes(client: Client, node: ExaminedNode): Promise<ExaminedNode> {
  try {
    // A stale read also works without a leader.
    const all = listAt(await client.get(VOLUMES_PATH, { consistency: 'stale' }))
    const volumes = all.filter(isOfSwarm).map((volume) => ({
      Name: at(volume, 'Name'),
      Home: at(volume, 'Home'),
      Outlook: at(volume, 'Outlook'),
    }))
    return { ...node, volumes }
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    const finding = { Check: 'volumes', Result: 'unknown', Message: messageOf(error), Advice: '' }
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
