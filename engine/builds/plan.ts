/**
 * Splits a Dockerfile into build stages. As in Docker's classic builder, the stages after the
 * target stage are dropped. With BuildKit's rules, the stages that the target does not depend on
 * are dropped too.
 */

import { splitMountOptions } from '../../lib/dockerfile/mount-options.ts'
import { type Dockerfile, type Instruction, parseInstruction } from '../../lib/dockerfile/parse.ts'
import { expandWord, newExpansion } from '../../lib/dockerfile/words.ts'
import { refusal } from '../../lib/errors.ts'
import type { NamedContext } from './local-builds.ts'

export type Plan = {
  /** The ARG instructions before the first FROM. */
  readonly globals: readonly Instruction[]
  readonly stages: readonly PlannedStage[]
  /** The names of all stages in the Dockerfile, including the dropped ones. */
  readonly names: readonly string[]
  readonly escapeChar: string
  /** The total number of instructions in all stages, such as the 9 in `Step 1/9`. */
  readonly count: number
}

export type PlannedStage = {
  /** The stage's zero-based index in the Dockerfile, as used by `COPY --from`. */
  readonly position: number
  readonly from: Instruction
  /** The image or build stage that the FROM instruction names. The text may contain variables. */
  readonly base: string
  /**
   * The name that follows AS in the FROM instruction, in lower case. Empty if the stage has no
   * name.
   */
  readonly name: string
  readonly instructions: readonly Instruction[]
}

/** Splits a Dockerfile into build stages. The user's `labels` are added to the last stage. */
export function planStages(
  { instructions, escapeChar }: Dockerfile,
  { target, labels }: { readonly target: string; readonly labels: ReadonlyMap<string, string> },
): Plan {
  const first = instructions.findIndex(({ name }) => name === 'FROM')
  const globals = first < 0 ? instructions : instructions.slice(0, first)
  const other = globals.find(({ name }) => name !== 'ARG')
  if (first < 0 || other !== undefined) throw refusal('no build stage in current context')
  const starts = instructions.flatMap(({ name }, at) => (name === 'FROM' ? [at] : []))
  const stages = starts.map((start, at): PlannedStage => {
    const [from, ...rest] = instructions.slice(start, starts[at + 1])
    if (from === undefined) throw refusal('no build stage in current context')
    return { position: at, from, ...parseFrom(from), instructions: rest }
  })
  const wanted = findStage(stages, target)
  const last = stages[wanted]
  if (last === undefined) throw refusal(`failed to reach build target ${target} in Dockerfile`)
  const added = [...labels].toSorted().map(([key, value]): Instruction => {
    const text = `${quote(key, escapeChar)}=${quote(value, escapeChar)}`
    const source = `LABEL ${key}=${value}`
    return { name: 'LABEL', flags: [], text, source, line: 0, documents: [] }
  })
  const kept = [
    ...stages.slice(0, wanted),
    { ...last, instructions: [...last.instructions, ...added] },
  ]
  return {
    globals,
    stages: kept,
    names: stages.map(({ name }) => name),
    escapeChar,
    count: countSteps(globals, kept),
  }
}

/**
 * Removes the build stages that the final stage does not depend on. A FROM line can refer to a
 * stage through a global ARG. The callback `find` returns an ARG's value.
 */
export function withoutUnusedStages(plan: Plan, find: (name: string) => string | undefined): Plan {
  const { globals, escapeChar } = plan
  const used = new Set<string>()
  const stages: PlannedStage[] = []
  const expansion = newExpansion(find, escapeChar)
  let needsAll = false
  for (const stage of plan.stages.toReversed()) {
    // If several stages have one name, the name means the nearest.
    const isUsed = used.delete(stage.name) || used.has(String(stage.position))
    if (!isUsed && !needsAll && stages.length > 0) continue
    stages.unshift(stage)
    const origins = stage.instructions.flatMap(listOrigins)
    // A variable in a `--from` flag has no known value until the instruction runs. Such a flag
    // could refer to any earlier build stage, so keep all earlier stages.
    needsAll ||= origins.some((origin) => origin.includes('$'))
    for (const name of [expandWord(stage.base, expansion), ...origins])
      if (name !== '') used.add(name.toLowerCase())
  }
  return { ...plan, stages, count: countSteps(globals, stages) }
}

/** Empties the stages that a `--build-context` of the same name replaces. */
export function withoutReplacedStages(
  plan: Plan,
  contexts: ReadonlyMap<string, NamedContext>,
): Plan {
  const stages = plan.stages.map((stage) => {
    const named = contexts.get(stage.name)
    if (named === undefined) return stage
    // The user's labels are not in the file, so they have no line.
    const instructions = stage.instructions.filter(({ line }) => line === 0)
    return { ...stage, base: named.kind === 'image' ? named.reference : 'scratch', instructions }
  })
  return { ...plan, stages, count: countSteps(plan.globals, stages) }
}

/** Returns the earlier stages of the plan that `stage` depends on, directly or through others. */
export function listUsedStages(
  plan: Plan,
  stage: PlannedStage,
  find: (name: string) => string | undefined,
): readonly PlannedStage[] {
  const stages = [...plan.stages.slice(0, stage.position), stage]
  return withoutUnusedStages({ ...plan, stages }, find).stages.slice(0, -1)
}

/** Returns the stages and images that an instruction takes files from. */
function listOrigins(instruction: Instruction): readonly string[] {
  const { name, text, line } = instruction
  // Also check the instruction that ONBUILD wraps, because a later stage based on this one will run
  // it.
  const { flags } = name === 'ONBUILD' ? parseInstruction(text, line, '\\') : instruction
  return flags.flatMap(({ name: flag, value = '' }) => {
    if (flag === 'from') return [value]
    return flag === 'mount' ? (splitMountOptions(value).get('from') ?? []) : []
  })
}

/** Returns the number of steps that the build output shows for these parts of a Dockerfile. */
export function countSteps(
  globals: readonly Instruction[],
  stages: readonly PlannedStage[],
): number {
  return stages.reduce((sum, stage) => sum + 1 + stage.instructions.length, globals.length)
}

function findStage(stages: readonly PlannedStage[], target: string): number {
  if (target === '') return stages.length - 1
  const named = stages.findLastIndex(({ name }) => name === target.toLowerCase())
  return named < 0 && /^\d+$/.test(target) ? Number(target) : named
}

function parseFrom({ text, line }: Instruction): Pick<PlannedStage, 'base' | 'name'> {
  const [base = '', as, name = '', ...others] = text.split(/\s+/)
  if ((as !== undefined && name === '') || others.length > 0 || (as ?? 'as').toLowerCase() !== 'as')
    throw refusal(
      `dockerfile parse error line ${line}: FROM requires either one or three arguments`,
    )
  if (name !== '' && !/^[a-z][a-z0-9-_.]*$/i.test(name))
    throw refusal(
      `dockerfile parse error line ${line}: invalid name for build stage: "${name}", name can't start with a number or contain symbols`,
    )
  return { base, name: name.toLowerCase() }
}

/** Quotes a string to prevent variable expansion. */
function quote(text: string, escapeChar: string): string {
  const isSpecial = (char: string): boolean => char === '"' || char === '$' || char === escapeChar
  return `"${[...text].map((char) => (isSpecial(char) ? escapeChar + char : char)).join('')}"`
}
