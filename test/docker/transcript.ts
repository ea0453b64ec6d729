/**
 * Reads and writes transcripts: docker CLI commands with the output that `npm run docker:record`
 * recorded from a real Docker Engine. A transcript starts with the versions used for the recording.
 * Below each command, a prefix marks the kind of line:
 * - two spaces: standard output
 * - `!`: standard error
 * - `=`: an exit status other than 0
 * - `@ 20.10`: the start of the output of another CLI version
 *
 * Values that differ between runs are masked, and JSON is written with one value per line.
 */

/** A command's output, as transcript lines. */
export type Output = readonly string[]

export type Step = {
  /** The comment lines above the command. */
  readonly remarks: readonly string[]
  readonly command: string
  readonly output: Output
  /**
   * The command's output with older docker CLI versions, keyed by version. A version is listed only
   * if its output differs from the output of the newest version.
   */
  readonly others: ReadonlyMap<string, Output>
}

export type Transcript = {
  /**
   * The docker CLI versions used to record this transcript, newest first. Empty if it has not been
   * recorded yet.
   */
  readonly clients: readonly string[]
  readonly engine: string
  readonly steps: readonly Step[]
}

export type Finished = {
  readonly stdout: string
  readonly stderr: string
  readonly status: number
}

const HEAD = /^Recorded by docker (.+) against Docker Engine (.+)\n/

export function parseTranscript(text: string): Transcript {
  const [head = '', clients = '', engine = ''] = HEAD.exec(text) ?? []
  const steps = parseSteps(text.slice(head.length))
  return { clients: clients === '' ? [] : clients.split(', '), engine, steps }
}

export function formatTranscript({ clients, engine, steps }: Transcript): string {
  const head = `Recorded by docker ${clients.join(', ')} against Docker Engine ${engine}`
  return `${head}\n\n${formatSteps(steps)}`
}

function parseSteps(text: string): readonly Step[] {
  const steps: Step[] = []
  let remarks: string[] = []
  let output: string[] = []
  for (const line of text.split('\n')) {
    if (line.startsWith('$ ')) {
      output = []
      steps.push({ remarks, command: line.slice(2), output, others: new Map() })
      remarks = []
    } else if (line.startsWith('@ ')) {
      output = []
      const step = steps.pop()
      if (step === undefined) throw new Error(`${line}: there is no command above`)
      steps.push({ ...step, others: new Map([...step.others, [line.slice(2), output]]) })
    } else if (/^(?: {2}|! |= )/.test(line)) output.push(line)
    else if (line !== '') remarks.push(line)
  }
  return steps
}

export function formatSteps(steps: readonly Step[]): string {
  const blocks = steps.map(({ remarks, command, output, others }) => [
    ...(remarks.length > 0 ? ['', ...remarks] : []),
    `$ ${command}`,
    ...output,
    ...[...others].flatMap(([version, other]) => [`@ ${version}`, ...other]),
  ])
  return `${blocks.flat().join('\n').trim()}\n`
}

/**
 * An allowed difference between the outputs of Docker Engine and tsswarm. The first field selects a
 * part of the Engine's output. The second holds the text expected in its place. A selector has one
 * of three forms:
 * - `TEXT` selects that text within a line.
 * - `…TEXT` selects from the start of a line through that text.
 * - `$ docker …` selects the complete output of that command.
 *
 * An added line that begins with `…` repeats what precedes the selected text.
 */
export type Difference = { readonly engine: string; readonly tsswarm: readonly string[] }

/** The Engine's defaults for updates, in JSON and in text, each with tsswarm's default. */
const OWN_DEFAULTS: readonly (readonly [RegExp, string])[] = [
  [/(?<=Config\.Order: "|(?:Update|Rollback) order: +)stop-first/, 'start-first'],
  [/(?<=UpdateConfig\.FailureAction: "|On failure:\s+)pause/, 'rollback'],
]

/**
 * Returns the output that a recorded command must produce when the given docker CLI version runs it
 * against tsswarm.
 */
export function expectedOf(
  step: Step,
  version: string,
  differences: readonly Difference[] = [],
): Output {
  const whole = differences.find((difference) => isOfCommand(step, difference))
  if (whole !== undefined) return whole.tsswarm
  let lines = step.others.get(version) ?? step.output
  for (const difference of differences)
    lines = lines.flatMap((line) => withDifference(line, difference))
  return lines
}

/**
 * Returns the Engine's output with tsswarm's defaults for updates, wherever `shown` has those or omits
 * the setting. The Engine prints its defaults like stated values, so `docker-cli.test.ts` checks which
 * service gets which.
 */
export function withOwnDefaults(expected: Output, shown: Output): Output {
  const lines: string[] = []
  for (const line of expected) {
    const [pattern, own] = OWN_DEFAULTS.find(([each]) => each.test(line)) ?? []
    const other = shown[lines.length]
    if (pattern === undefined || own === undefined || other === line) lines.push(line)
    else if (other === line.replace(pattern, own)) lines.push(other)
    else if (!line.includes('Config.')) lines.push(line)
  }
  return lines
}

export function appliesTo(difference: Difference, step: Step): boolean {
  return (
    isOfCommand(step, difference) ||
    [step.output, ...step.others.values()].flat().some((line) => findPart(line, difference) !== '')
  )
}

function isOfCommand({ command }: Step, { engine }: Difference): boolean {
  return engine.startsWith('$ ') && command.includes(engine.slice(2))
}

function withDifference(line: string, difference: Difference): readonly string[] {
  const part = findPart(line, difference)
  if (part === '') return [line]
  const [first = '', ...more] = difference.tsswarm
  const mark = line.slice(0, 2)
  const changed = line.replace(part, () => first)
  const start = line.slice(0, line.indexOf(part))
  const added = more.map((text) => (text.startsWith('…') ? start + text.slice(1) : mark + text))
  return [...(changed.trim() === mark.trim() ? [] : [changed]), ...added]
}

function findPart(line: string, { engine }: Difference): string {
  if (!engine.startsWith('…')) return line.includes(engine) ? engine : ''
  const text = engine.slice(1)
  const at = line.indexOf(text)
  return at < 0 ? '' : line.slice(2, at + text.length)
}

/**
 * Masks the parts of a command's output that change between runs, such as IDs, times, addresses and
 * the server version.
 */
export function newOutput(finished: Finished, serverVersion: string): Output {
  const escaped = serverVersion.replace(/[.+]/g, '\\$&')
  // tsswarm's version may end in its own number and its build.
  const version = new RegExp(`(?<![\\d.])${escaped}(?:\\+[\\w.-]*\\w)?(?![\\d.])`, 'g')
  const lines = (text: string): readonly string[] =>
    withoutChance(text.replaceAll(version, '<version>'))
  return [
    ...lines(flattenJson(finished.stdout)).map((line) => `  ${line}`),
    ...lines(finished.stderr).map((line) => `! ${line}`),
    ...(finished.status === 0 ? [] : [`= ${finished.status}`]),
  ]
}

/**
 * Patterns for masking values that change between runs, such as object versions, IDs, keys, times
 * and assigned addresses. They are applied in this order.
 */
const CHANCE: readonly (readonly [RegExp, string])[] = [
  [/-----BEGIN CERTIFICATE-----[\s\S]*?-----END CERTIFICATE-----(?:\\n|\n)*/g, '<certificate>'],
  // Lines about the host's plugins are removed, because they differ between hosts.
  [/^.*Description\.Engine\.Plugins\..*\n/gm, ''],
  [/^Plugins:\n(?: \w+:.*\n)+/gm, ''],
  [/(Mountpoint: )".*"/g, '$1"<path>"'],
  [/(Description\.Resources\.\w+: )\d+/g, '$1<number>'],
  [/^( (?:CPUs|Memory):\s+)[\d.]+(?:GiB)?$/gm, '$1<number>'],
  [/(CertIssuer\w+: )"[\w+/=]+"/g, '$1"<base64>"'],
  [/(Issuer (?:Subject|Public Key):\s+)[\w+/=]+/g, '$1<base64>'],
  [/((?:Version|JobIteration)\.Index: )\d+/g, '$1<index>'],
  [/(vxlanid_list: )"\d+"/g, '$1"<number>"'],
  [/(Peers\.\d+\.Name: )"[0-9a-f]{12}"/g, '$1"<id>"'],
  [/^((?:\d+\.)?ID: )"[0-9a-z]{12}"$/gm, '$1"<id>"'],
  [/SWMTKN-1-\w+-\w+/g, '<token>'],
  [/SWMKEY-1-[\w+/]+/g, '<key>'],
  [/\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z| \+0000 (?:UTC|utc))/g, '<time>'],
  [/\b(?:[Ll]ess than a second|About an? \w+|\d+ \w+) ago/g, '<age> ago'],
  [/\bUp (?:[Ll]ess than a second|About an? \w+|\d+ \w+)/g, 'Up <age>'],
  [/(Pid: )\d+/g, '$1<number>'],
  [/(Hostname: "|in container |container:path: )[0-9a-z]{12}\b/g, '$1<id>'],
  [/\b[0-9a-f]{64}\b/g, '<hash>'],
  [/\b[0-9a-z]{25}\b/g, '<id>'],
  [/(^|\.)[0-9a-z]{12}(?=$| {2}|@)/gm, '$1<id>'],
  [/\b10\.\d+\.\d+\.\d+\b/g, '<address>'],
  // Masking IDs and times changes the column widths of tables, so the gap between two columns is
  // normalised to two spaces.
  [/(\S) {2,}(?=\S)/g, '$1  '],
  [/[ \t]+$/gm, ''],
  // Progress lines are removed, because their number depends on timing.
  [/^(?:overall progress: .*|\d+\/\d+: .*|\d+\/\d+:|verify: Waiting .*)\n/gm, ''],
  [/^(?:desired root digest|\s*rotated \w+ certificates): .*\n/gm, ''],
]

function withoutChance(text: string): readonly string[] {
  let left = text
  for (const [pattern, word] of CHANCE) left = left.replaceAll(pattern, word)
  return left.trimEnd() === '' ? [] : left.trimEnd().split('\n')
}

/**
 * Flattens JSON into lines like `0.Spec.Name: "web"`, sorted by path. Other text is left unchanged.
 */
function flattenJson(text: string): string {
  if (!/^\s*[[{]/.test(text)) return text
  let parsed: unknown
  try {
    parsed = JSON.parse(text)
  } catch {
    return text
  }
  return listValues(parsed, '').join('\n')
}

function listValues(value: unknown, path: string): readonly string[] {
  if (typeof value !== 'object' || value === null || Object.keys(value).length === 0)
    return [`${path}: ${JSON.stringify(value)}`]
  return Object.entries(value)
    .sort(([a], [b]) => (Array.isArray(value) || a === b ? 0 : a < b ? -1 : 1))
    .flatMap(([name, member]) => listValues(member, path === '' ? name : `${path}.${name}`))
}
