/** Finds the hosts that run outdated code, and those that an interrupted rolling reboot has left. */
import { MINUTE_MS } from '../../lib/clock.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { OUTDATED, REBOOT_LABEL } from '../../rules/node-reports.ts'
import { compareNames, formatNodes } from './broken-links.ts'
import { type Problem, subjectOfNode } from './problem.ts'

/** A router reloads an updated HAProxy within this time. */
const UPDATE_MS = 30_000
const ROLLING_MS = 30 * MINUTE_MS

export function findReboots(nodes: readonly Node[]): readonly Problem[] {
  const outdated = nodes.flatMap((node) =>
    (node.description?.outdated ?? []).map((name) => ({ node, name })),
  )
  const updates = [...Map.groupBy(outdated, ({ name }) => name)].flatMap(([name, group]) =>
    warn(
      group.map(({ node }) => node),
      {
        key: `outdated ${name}`,
        title: name === OUTDATED.system ? 'a reboot is pending' : `an outdated ${name} runs`,
        cause: 'an update is installed, but not in use',
        fix: 'reboot one host after the other: tsswarm machine reboot --all --if-required',
        delayMs: UPDATE_MS,
      },
    ),
  )
  const marked = nodes.filter(({ spec }) => spec?.annotations?.labels.has(REBOOT_LABEL))
  const chosen = marked.length === nodes.length ? '--all' : marked.map(({ id }) => id).join(' ')
  const unfinished = warn(marked, {
    key: 'rolling reboot',
    title: 'a rolling reboot has not finished',
    cause: marked.some(({ spec }) => spec?.availability === 'drain') ? 'a node is drained' : '',
    fix: `unless it still runs, continue it: tsswarm machine reboot ${chosen}`,
    delayMs: ROLLING_MS,
  })
  return [...updates, ...unfinished]
}

function warn(
  nodes: readonly Node[],
  said: Pick<Problem, 'key' | 'title' | 'cause' | 'fix'> & { readonly delayMs: number },
): readonly Problem[] {
  const [first] = nodes.toSorted(compareNames)
  if (first === undefined) return []
  const title = `${formatNodes(nodes)}: ${said.title}`
  return [{ ...said, title, check: 'node', severity: 'warning', subject: subjectOfNode(first) }]
}
