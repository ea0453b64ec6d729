/**
 * Selects the events to print for a violation: faults, leader changes, the last few events, and
 * events about the affected objects or nodes. Rerun the seed with `--trace` to see all events.
 */

/** The number of events at the end of a run that are always shown with a violation. */
const LAST = 8
const OBJECT = /\b[0-9a-z]{25}\b/g
const NODE = /\b[mwr]\d+\b/g
/**
 * Matches trace lines about faults, violations and new leaders, which every violation report
 * includes.
 */
const ALWAYS = /^[\d.]+ (?:fault |healed|VIOLATION|\S+ leader term )/

/** Returns at most `count` of the lines, in order, with `…` marking omitted lines. */
export function selectRelevant(
  lines: readonly string[],
  violations: readonly string[],
  count: number,
): readonly string[] {
  const text = violations.join('\n')
  // Select trace lines by the ids that the violation mentions, such as task ids. Use node names
  // only if the violation mentions no such id, because node names match far more lines.
  const objects = new Set(text.match(OBJECT) ?? [])
  const names = objects.size > 0 ? objects : new Set(text.match(NODE) ?? [])
  const isRelevant = (line: string, at: number): boolean =>
    at >= lines.length - LAST || ALWAYS.test(line) || namesAny(line, names)
  const chosen = lines.flatMap((line, at) => (isRelevant(line, at) ? [at] : [])).slice(-count)
  return chosen.flatMap((at, order) => {
    const line = lines[at] ?? ''
    return order > 0 && at - (chosen[order - 1] ?? at) > 1 ? ['…', line] : [line]
  })
}

function namesAny(line: string, names: ReadonlySet<string>): boolean {
  for (const pattern of [OBJECT, NODE])
    for (const [name] of line.matchAll(pattern)) if (names.has(name)) return true
  return false
}
