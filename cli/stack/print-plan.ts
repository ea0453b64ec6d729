/** Prints the changes that a deployment would make. The exit code is 2 if there are any. */
import { at, type Json, listAt, numberAt, textAt, textsAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import type { Line } from '../pretty/lines.ts'
import { listSettingLines } from '../pretty/volume-settings.ts'
import { exitWith } from '../usage-error.ts'
import { printNotes } from './print-notes.ts'

const CHANGES_EXIT_CODE = 2

const SIGNS: Readonly<Record<string, string>> = { create: '+', update: '~', remove: '-' }

export function printPlan(
  { flags, world }: Pick<Invocation, 'flags' | 'world'>,
  plan: Json,
  kind: 'stack' | 'service' = 'stack',
): void {
  const changes = listAt(plan, 'Changes').filter((change) => textAt(change, 'Action') !== 'none')
  if (flags.has('json')) world.print(JSON.stringify(plan))
  else {
    const others = textsAt(plan, 'ChangedSince')
    if (others.length > 0)
      world.print(
        `! since revision ${numberAt(plan, 'Revision')}, ${others.join(', ')} changed outside of tsswarm stack`,
      )
    for (const build of listAt(plan, 'Builds')) world.print(describeBuild(build))
    if (changes.length === 0) world.print(`${kind} ${textAt(plan, 'Name')}: no changes`)
    for (const line of changes.flatMap(describeChange)) world.print(line)
  }
  printNotes(world, plan)
  if (changes.length > 0) throw exitWith(CHANGES_EXIT_CODE)
}

function describeBuild(build: Json): string {
  const pushed = textsAt(build, 'Push')
  const push = pushed.length === 0 ? '' : `, pushes ${pushed.join(', ')}`
  return `+ image ${textAt(build, 'Image')} (builds ${textAt(build, 'Context')}${push})`
}

function describeChange(change: Json): readonly string[] {
  const sign = SIGNS[textAt(change, 'Action')] ?? '?'
  const count = numberAt(change, 'Restarts')
  const verb = textAt(change, 'Action') === 'remove' ? 'ends' : 'restarts'
  const tasks = count === 0 ? '' : ` (${verb} ${countOf(count)})`
  return [
    `${sign} ${textAt(change, 'Kind')} ${textAt(change, 'Name')}${tasks}`,
    ...listAt(change, 'Fields').map((field) => `    ${describeField(field)}`),
    ...describePlacement(change),
  ]
}

function describeField(field: Json): string {
  const [path, before, after] = [textAt(field, 'Path'), at(field, 'Before'), at(field, 'After')]
  const declaration = after ?? before
  const source = path === 'Volumes' ? textAt(declaration, 'Source') : ''
  if (source === '') return `${path}: ${show(before)} -> ${show(after)}`
  const external: Line = ['External', at(declaration, 'External') ? 'true' : '']
  const words = joinLines([external, ...listSettingLines(at(declaration, 'Settings'))])
  return `volume ${source} ${after === undefined ? 'was' : 'is now'} declared with ${words || 'nothing'}`
}

function joinLines(lines: readonly Line[]): string {
  return lines
    .filter(([, value]) => (typeof value === 'string' ? value : joinLines(value)) !== '')
    .map(
      ([name, value]) =>
        `${name.toLowerCase()} ${typeof value === 'string' ? value : `(${joinLines(value)})`}`,
    )
    .join(', ')
}

function describePlacement(change: Json): readonly string[] {
  const placed = listAt(change, 'Placement').map((place) => {
    const count = numberAt(place, 'Tasks')
    return `${textAt(place, 'Node')}${count === 1 ? '' : ` (${count})`}`
  })
  const waiting = listAt(change, 'Waiting').map(
    (each) => `    ${countOf(numberAt(each, 'Tasks'))} would wait: ${textAt(each, 'Reason')}`,
  )
  return [...(placed.length === 0 ? [] : [`    new tasks on ${placed.join(', ')}`]), ...waiting]
}

function countOf(tasks: number): string {
  return `${tasks} ${tasks === 1 ? 'task' : 'tasks'}`
}

function show(value: Json): string {
  return value === undefined ? 'nothing' : JSON.stringify(value)
}
