/**
 * `tsswarm doctor` checks all nodes and prints any problems with suggested fixes (docs/doctor.md).
 * The daemon runs the checks and decides what counts as a problem. The exit code is 1 if any are
 * found.
 */
import { SwarmError } from '../../lib/errors.ts'
import { at, type Json, listAt, parseJson, textAt } from '../../lib/json/json.ts'
import type { CommandSpec, Invocation, World } from '../command.ts'
import { readLines } from '../frames.ts'
import { countProblems, formatExamination } from '../pretty/examination.ts'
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

async function examine({ flags, world, client }: Invocation): Promise<void> {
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
  const examined = nodes.map((node) => ({
    id: textAt(node, 'ID'),
    name: textAt(node, 'Name'),
    role: textAt(node, 'Role'),
    findings: findings.get(textAt(node, 'ID')) ?? [],
  }))
  if (flags.has('json')) {
    const report = examined.map(({ id, name, role, findings }) => ({
      ID: id,
      Name: name,
      Role: role,
      Findings: findings,
    }))
    world.print(JSON.stringify(report, undefined, 2))
  } else world.write(`${formatExamination(examined, newPaint(world), world.columns)}\n`)
  if (countProblems(examined) > 0) throw exitWith(1)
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
