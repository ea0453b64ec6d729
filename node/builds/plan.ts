/**
 * Divides a Dockerfile into build stages. Stages after the requested one are left out, as with
 * Docker's classic builder. BuildKit also leaves out the stages that the requested one does not use.
 */
import { type Dockerfile, type Instruction, parseInstruction } from '../../lib/dockerfile/parse.ts'
import { expandWord } from '../../lib/dockerfile/words.ts'
import { SwarmError } from '../../lib/errors.ts'

export type Plan = {
  /** The ARG instructions before the first FROM. */
  readonly globals: readonly Instruction[]
  readonly stages: readonly PlannedStage[]
  readonly escapeChar: string
  /** The number of instructions in all stages, which the build's output shows as `Step 1/9`. */
  readonly count: number
}

export type PlannedStage = {
  /** The stage's zero-based index in the Dockerfile, by which `COPY --from` can refer to it. */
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

/**
 * Divides a Dockerfile into build stages. The `labels` that the user has set are added to the last
 * one.
 */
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
  return { globals, stages: kept, escapeChar, count: countSteps(globals, kept) }
}

/**
 * Leaves out the stages on which the last one does not depend. `find` returns the value of an
 * argument that is declared before the first FROM.
 */
export function withoutUnusedStages(plan: Plan, find: (name: string) => string | undefined): Plan {
  const { globals, escapeChar } = plan
  const used = new Set<string>()
  const stages: PlannedStage[] = []
  let needsAll = false
  for (const stage of plan.stages.toReversed()) {
    const isUsed = used.has(stage.name) || used.has(String(stage.position))
    if (!isUsed && !needsAll && stages.length > 0) continue
    stages.unshift(stage)
    const origins = stage.instructions.flatMap(listOrigins)
    // If `--from` contains a variable, keep all earlier stages, because its value is not known
    // until the stage runs.
    needsAll ||= origins.some((origin) => origin.includes('$'))
    for (const name of [expandWord(stage.base, { find, escapeChar }), ...origins])
      if (name !== '') used.add(name.toLowerCase())
  }
  return { ...plan, stages, count: countSteps(globals, stages) }
}

/** Returns the stages and images from which an instruction takes files. */
function listOrigins({ name, text, flags, line }: Instruction): readonly string[] {
  // Include the instruction inside ONBUILD, because a later stage that is based on this one will
  // run it.
  if (name === 'ONBUILD') return listOrigins(parseInstruction(text, line, '\\'))
  return flags.flatMap(({ name: flag, value = '' }) => {
    if (flag === 'from') return [value]
    return flag === 'mount' ? (/(?:^|,)from=([^,]*)/.exec(value)?.slice(1) ?? []) : []
  })
}

function countSteps(globals: readonly Instruction[], stages: readonly PlannedStage[]): number {
  return stages.reduce((sum, stage) => sum + 1 + stage.instructions.length, globals.length)
}

function findStage(stages: readonly PlannedStage[], target: string): number {
  if (target === '') return stages.length - 1
  const named = stages.findIndex(({ name }) => name === target.toLowerCase())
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

/** Quotes a string so that no variable in it is replaced. */
function quote(text: string, escapeChar: string): string {
  const isSpecial = (char: string): boolean => char === '"' || char === '$' || char === escapeChar
  return `"${[...text].map((char) => (isSpecial(char) ? escapeChar + char : char)).join('')}"`
}

function refusal(message: string): SwarmError {
  return new SwarmError('invalid-argument', message)
}
