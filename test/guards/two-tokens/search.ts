/** Plays random commands of two tokens and an administrator, and shortens those that show a fault. */
import { newSeededRandom } from '../../../lib/random.ts'
import { type Command, generate } from './commands.ts'
import { Judge } from './judge.ts'
import { generateWithMarkers } from './marker-commands.ts'
import { ALL_STACKS, ownerOf, TOKENS } from './owners.ts'
import { listReads } from './reads.ts'
import { generateToolCalls } from './tool-calls.ts'
import { type Step, World } from './world.ts'

export type Finding = { readonly fault: string; readonly commands: readonly Command[] }

const COMMANDS = 80
const ROUNDS_MAX = 1_000

/** Plays the commands in a new swarm, up to the first fault that `choose` picks. */
export async function play(
  commands: Iterable<Command>,
  choose: (faults: readonly string[], step: Step) => string | undefined = ([first]) => first,
): Promise<Finding | undefined> {
  const world = await World.start()
  const judge = new Judge()
  const played: Command[] = []
  try {
    for (const command of commands) {
      const step = await world.run(command)
      played.push(command)
      const fault = choose(judge.judge(step), step)
      if (fault !== undefined) return { fault, commands: played }
    }
    return undefined
  } finally {
    await world.close()
  }
}

/** Returns the commands of one round. At its end, a token tries each declared read on the names of others. */
export function newRound(seed: string): readonly Command[] {
  const random = newSeededRandom(seed)
  const actor = TOKENS[random.integer(2)] ?? 'ann'
  const others = ALL_STACKS.filter((each) => ownerOf(each) !== actor)
  const reads = listReads(actor, others[random.integer(others.length)] ?? '')
  return [...generate(random, COMMANDS), ...generateToolCalls(random), ...reads]
}

/** Returns the commands of a round that is about images, copies of data, guards and restores. */
export function newMarkerRound(seed: string): readonly Command[] {
  return generateWithMarkers(newSeededRandom(seed))
}

/** Leaves out every command without which a fault of the same class remains. */
export async function shrink(finding: Finding): Promise<Finding> {
  const classOf = (each: Finding | undefined) => each?.fault.split(':')[0]
  let best = finding
  for (let size = 2 ** Math.floor(Math.log2(best.commands.length)); size >= 1; size /= 2)
    for (let at = best.commands.length - 1 - size; at > -size; at -= size) {
      const start = Math.max(0, at)
      const shorter = await play(best.commands.toSpliced(start, at + size - start))
      if (shorter !== undefined && classOf(shorter) === classOf(finding)) best = shorter
    }
  return best
}

/** Both are patterns. `fault` is for the line `ACTOR: COMMAND => FAULT`. */
export type Wanted = {
  readonly fault: string
  readonly commands: readonly string[]
  readonly hasMarkers?: boolean
}

/**
 * Searches for known faults, and returns those that it finds. To save time, it plays only the rounds
 * that have a fault's commands in their order, and leaves out the other commands.
 */
export async function findKnown(wanted: readonly Wanted[]): Promise<readonly string[]> {
  const found: string[] = []
  for (const { fault, commands, hasMarkers } of wanted) {
    const patterns = commands.map((pattern) => new RegExp(pattern))
    for (let round = 0; round < ROUNDS_MAX && !found.includes(fault); round++) {
      const random = newSeededRandom(`known/${round}`)
      const all = hasMarkers ? generateWithMarkers(random) : generate(random, COMMANDS)
      const story = pickInOrder(all, patterns)
      if (story.length < commands.length) continue
      const finding = await play(story, (faults, { command }) =>
        faults.find((each) => new RegExp(fault).test(`${formatCommand(command)} => ${each}`)),
      )
      if (finding !== undefined) found.push(fault)
    }
  }
  return found
}

function pickInOrder(all: readonly Command[], patterns: readonly RegExp[]): readonly Command[] {
  const picked: Command[] = []
  for (const command of all) {
    if (patterns[picked.length]?.test(formatCommand(command))) picked.push(command)
  }
  return picked
}

export function formatCommand({ actor, line, input, isByPerson }: Command): string {
  return `${actor}${isByPerson ? "'s person" : ''}: ${line} ${JSON.stringify(input) ?? ''}`
}

export function formatFinding({ fault, commands }: Finding): string {
  return [...commands.map(formatCommand), fault].join('\n')
}
