/** Prints the plan of a migration, as text or as JSON. */
import type { Json } from '../../lib/json/json.ts'
import type { World } from '../command.ts'
import { escapeLine } from '../text/control-characters.ts'
import { wrap } from '../text/wrap.ts'
import { type Finding, listTexts } from './finding.ts'
import { titleOf } from './stacks.ts'
import type { Plan } from './survey.ts'

const PREFIXES = { note: '', warning: 'warning: ', blocker: 'BLOCKED: ' } as const

/** `general` holds the findings that belong to no stack. */
export function printPlan(world: World, general: readonly Finding[], plans: readonly Plan[]): void {
  if (general.length > 0) printSection(world, 'swarm', general)
  for (const { stack, findings } of plans) printSection(world, titleOf(stack), findings)
}

export function planToJson(general: readonly Finding[], plans: readonly Plan[]): Json {
  const stacks = plans.map(({ stack, action, findings }) => ({
    Name: stack.name,
    Kind: stack.kind,
    Action: action,
    ...findingsToJson(findings),
  }))
  return { ...findingsToJson(general), Stacks: stacks }
}

function findingsToJson(findings: readonly Finding[]): Readonly<Record<string, Json>> {
  return {
    Blockers: listTexts(findings, 'blocker'),
    Warnings: listTexts(findings, 'warning'),
    Notes: listTexts(findings, 'note'),
  }
}

function printSection(world: World, title: string, findings: readonly Finding[]): void {
  const width = (world.columns ?? Number.POSITIVE_INFINITY) - 4
  world.print(escapeLine(title))
  for (const kind of ['note', 'warning', 'blocker'] as const)
    for (const text of listTexts(findings, kind))
      world.print(`  ${wrap(escapeLine(PREFIXES[kind] + text), width).join('\n    ')}`)
  world.print('')
}
