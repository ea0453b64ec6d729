/**
 * Formats the `tsswarm doctor` report, grouped by node. Passed checks share one line, and each
 * problem is listed with its fix. Unreachable nodes come first, along with the problems that they
 * cause on other nodes.
 */
import type { FindingJson } from '../../rules/api/problems.ts'
import type { ProtectionJson } from '../../rules/api/protection.ts'
import type { Colour, Paint } from '../text/colour.ts'
import { wrap } from '../text/wrap.ts'
import { formatOutlooks, type JudgedVolume, listGaps, listUntold } from './outlooks.ts'
import { formatProtection, hasSeriousWeakness, listShownRows } from './protection.ts'

/** The report adds the result `follows`, and moves consequences into their causes. */
type Finding = Omit<FindingJson, 'Result'> & {
  readonly Result: string
  readonly Consequences?: readonly Finding[]
}

export type ExaminedNode = {
  readonly id: string
  readonly name: string
  /** The node's role: `manager`, `worker`, or `none` if it is not in a swarm. */
  readonly role: string
  readonly findings: readonly Finding[]
  /** The volumes of the swarm, which one entry of the report carries. */
  readonly volumes?: readonly JudgedVolume[]
  /** The table of services, which the same entry carries. */
  readonly protection?: ProtectionJson
}

/** The role of the only entry in the report for a token that may not examine nodes. */
export const SCOPE_ROLE = 'scope'

/**
 * A placeholder check name for `tsswarm doctor` findings that are only side effects of an
 * unreachable node.
 */
const SIDE_EFFECT_CHECK = ''

/** The checks that concern one node. All others concern the whole swarm. */
const NODE_CHECKS: ReadonlySet<string> = new Set([
  ...[SIDE_EFFECT_CHECK, 'node', 'kernel', 'firewall', 'clock', 'disk', 'runtime'],
  ...['managers', 'tables', 'network', 'ports'],
])
const ALIKE_MAX = 20
const RANK_MAX = Number.MAX_SAFE_INTEGER

const NOTES: ReadonlyMap<string, string> = new Map([
  ['worker', 'This node is a worker: run this command on a manager to examine the whole swarm.'],
  ['none', 'This node is not in a swarm, so only this node was examined.'],
  [SCOPE_ROLE, 'This token may not examine nodes, so this is its part of the list of problems.'],
])

/**
 * Returns the report as text. `paint` adds colours and escapes control characters in the daemon's
 * messages. `columns` is the width of the terminal.
 */
export function formatExamination(
  examined: readonly ExaminedNode[],
  paint: Paint,
  columns: number = Number.POSITIVE_INFINITY,
): string {
  const nodes = groupByCause(examined.map(foldConsequences))
  const problems = countProblems(nodes)
  const count =
    problems === 0 ? 'no problem' : problems === 1 ? '1 problem' : `${problems} problems`
  const note = nodes.length === 1 ? NOTES.get(nodes[0]?.role ?? '') : undefined
  const isScoped = nodes[0]?.role === SCOPE_ROLE
  const counted = nodes.length === 1 ? '1 node' : `${nodes.length} nodes`
  const volumes = nodes.flatMap((node) => node.volumes ?? [])
  const isUnread = nodes.some(({ findings }) =>
    findings.some((each) => checkOf(each) === 'volumes' && each.Result === 'unknown'),
  )
  const protection = nodes.find((node) => node.protection?.Services.length)?.protection
  const untold = listUntold(volumes, protection ? listShownRows(protection) : [])
  const gaps = [
    ...(isUnread ? ['the volumes were not examined'] : listGaps(volumes)),
    ...(problems === 0 || hasSeriousWeakness(protection) ? countWeaknesses(protection) : []),
  ].join(', and ')
  const end = `${isScoped ? 'no node examined' : counted}, ${count}${gaps && `, ${problems === 0 ? 'but' : 'and'} ${gaps}`}`
  const format = (node: ExaminedNode): string => formatNode(node, paint, columns)
  const swarm = (isQuorum: boolean): readonly string[] => {
    const findings = nodes.flatMap((node) =>
      node.findings.filter(
        (each) => !isNodeFinding(each) && (checkOf(each) === 'quorum') === isQuorum,
      ),
    )
    return findings.length === 0 ? [] : [format({ id: '', name: 'swarm', role: 'none', findings })]
  }
  const own = nodes.map((node) => ({ ...node, findings: node.findings.filter(isNodeFinding) }))
  const hosts = own.toSorted(
    (a, b) =>
      Number(isUnreachable(b)) - Number(isUnreachable(a)) ||
      Math.min(RANK_MAX, ...a.findings.map(rankOf)) -
        Math.min(RANK_MAX, ...b.findings.map(rankOf)) ||
      countProblems([b]) - countProblems([a]),
  )
  return [
    ...swarm(true),
    // If the swarm has no leader, `tsswarm doctor` examines only the node that received the
    // request. The other nodes have no check results at all, so the report omits them.
    ...hosts
      .filter(({ findings }) => (nodes.length === 1 && !isScoped) || findings.length > 0)
      .map(format),
    ...swarm(false),
    ...(untold.length === 0 ? [] : [formatOutlooks(untold, paint, columns)]),
    ...(protection === undefined ? [] : [formatProtection(protection, columns).join('\n')]),
    ...(note === undefined ? [] : [wrap(note, columns).join('\n')]),
    wrap(end, columns).join('\n'),
  ].join('\n\n')
}

function countWeaknesses(protection: ProtectionJson | undefined): readonly string[] {
  const { Weaknesses = [], Omitted = 0 } = protection ?? {}
  const serious = Weaknesses.filter(({ IsSerious }) => IsSerious).length
  const all = Weaknesses.length === 1 ? '1 risk' : `${Weaknesses.length} risks`
  return [
    ...(Weaknesses.length === 0 ? [] : [serious === 0 ? all : `${all} (${serious} serious)`]),
    ...(Omitted === 0 ? [] : [`${Omitted} services were not judged`]),
  ]
}

/** Moves each consequence from the managers' list into the finding that explains it. */
function foldConsequences(node: ExaminedNode): ExaminedNode {
  const groups = Map.groupBy(node.findings, (each) => each.Follows ?? '')
  const findings = (groups.get('') ?? []).map((each) => {
    const key = each.Key ?? ''
    return key === '' ? each : { ...each, Consequences: groups.get(key) ?? [] }
  })
  return { ...node, findings }
}

/**
 * Groups the problems in the `tsswarm doctor` report by cause. An unreachable node can make checks
 * fail on other nodes. Those failures are moved under the unreachable node, so that they do not
 * count as separate problems.
 */
function groupByCause(nodes: readonly ExaminedNode[]): readonly ExaminedNode[] {
  const silent = new Set(nodes.filter(isUnreachable).map(({ id }) => id))
  // A locked manager and a clone have no ID, and a finding without a cause names none either.
  silent.delete('')
  const isExplained = (finding: Finding): boolean => silent.has(finding.CauseID ?? '')
  return nodes.map((node) => {
    const consequences = nodes.flatMap(({ name, findings }) =>
      findings
        .filter((each) => (each.CauseID ?? '') === node.id && isExplained(each))
        .map((each) => ({
          ...each,
          Check: SIDE_EFFECT_CHECK,
          Result: 'follows',
          Advice: '',
          Message: `${isNodeFinding(each) ? `${name}: ` : ''}${each.Message}`,
        })),
    )
    const own = node.findings.filter((each) => !isExplained(each))
    return { ...node, findings: [...own, ...consequences] }
  })
}

/**
 * Whether the node failed to respond to `tsswarm doctor` and therefore has no findings of its own.
 */
function isUnreachable({ findings }: ExaminedNode): boolean {
  return findings.some((each) => checkOf(each) === 'node' && isProblem(each))
}

/**
 * Returns true if a `tsswarm doctor` finding concerns one node, and false if it concerns the whole
 * swarm. The API lists both kinds under a node, so the check's name decides.
 */
function isNodeFinding(finding: Finding): boolean {
  return NODE_CHECKS.has(checkOf(finding))
}

export function countProblems(nodes: readonly ExaminedNode[]): number {
  const all = nodes.flatMap(({ findings }) => findings)
  return all.filter((each) => isProblem(each) && !each.Follows).length
}

const INDENT = ' '.repeat('  PROBLEM  '.length)
const COLOURS: ReadonlyMap<string, Colour> = new Map([
  ['ok', 'green'],
  ['warning', 'yellow'],
  ['problem', 'red'],
])

function formatNode({ name, role, findings }: ExaminedNode, paint: Paint, columns: number): string {
  const indented = (text: string): string =>
    wrap(text, columns - INDENT.length)
      .map((line) => paint(line))
      .join(`\n${INDENT}`)
  const others = findings
    .filter((each) => each.Result !== 'ok')
    .sort((a, b) => rankOf(a) - rankOf(b))
  const failed = new Set(others.filter((each) => each.Key !== undefined).map(checkOf))
  const fine = findings.filter((each) => each.Result === 'ok' && !failed.has(checkOf(each)))
  const withConsequences = (each: Finding): readonly Finding[] => [
    each,
    ...shorten(each.Consequences ?? []).map((other) => ({
      ...other,
      Check: SIDE_EFFECT_CHECK,
      Result: 'follows',
    })),
  ]
  const label = (result: string): string => {
    const text = result === 'problem' ? 'PROBLEM' : result
    return paint(text, COLOURS.get(result)) + ' '.repeat(Math.max(1, 9 - text.length))
  }
  return [
    paint(role === 'none' || role === SCOPE_ROLE ? name : `${name} (${role})`),
    ...(fine.length === 0 ? [] : [`  ${label('ok')}${indented(fine.map(checkOf).join(', '))}`]),
    ...shorten(others)
      .flatMap(withConsequences)
      .flatMap((each) => {
        const advice = each.Advice
        const prefix = checkOf(each) === SIDE_EFFECT_CHECK ? '' : `${checkOf(each)}: `
        return [
          `  ${label(each.Result)}${indented(`${prefix}${each.Message}`)}`,
          ...(advice === '' ? [] : [INDENT + indented(advice)]),
        ]
      }),
  ].join('\n')
}

/** Replaces the findings after the first few of a check and a result with their number. */
function shorten(findings: readonly Finding[]): readonly Finding[] {
  const kindOf = (each: Finding): string => `${checkOf(each)} ${each.Result}`
  return [...Map.groupBy(findings, kindOf).values()].flatMap((alike) => {
    const next = alike[ALIKE_MAX]
    if (next === undefined) return alike
    const Message = `and ${alike.length - ALIKE_MAX} more: see 'tsswarm doctor --json'`
    return [
      ...alike.slice(0, ALIKE_MAX),
      { Check: next.Check, Result: next.Result, Message, Advice: '' },
    ]
  })
}

/** Causes have the lower rank. A check that has passed has none. */
function rankOf(finding: Finding): number {
  const rank = finding.Rank
  return typeof rank === 'number' ? rank : RANK_MAX
}

function checkOf(finding: Finding): string {
  return finding.Check
}

function isProblem(finding: Finding): boolean {
  return finding.Result === 'problem'
}
