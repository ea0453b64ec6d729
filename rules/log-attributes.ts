/**
 * Computes the metadata that log drivers attach to each log line: the container's tag, and selected
 * labels and environment variables. The `labels`, `labels-regex`, `env` and `env-regex` options
 * control the selection. The rules and the tag template's variables match Docker's.
 */

import { SHORT_ID_LENGTH } from '../lib/docker/short-id.ts'
import { refusal, withErrorContext } from '../lib/errors.ts'
import { type Matcher, newLinearMatcher, PatternBudget } from '../lib/pattern-budget.ts'
import { compileTemplate, type TemplateObject } from '../lib/template/template.ts'
import { WORK_MAX } from './task-template.ts'

export type LogOrigin = {
  readonly containerId: string
  /** The name of the container, without Docker's leading slash. */
  readonly containerName: string
  /** The image id, in the form `sha256:…`. Empty if unknown. */
  readonly imageId: string
  readonly imageName: string
  readonly command: string
  readonly createdMs: number
  readonly hostname: string
  /** The environment variables of the container, as `NAME=value`. */
  readonly env: readonly string[]
  readonly labels: ReadonlyMap<string, string>
}

type Options = ReadonlyMap<string, string>

const PATTERN_LENGTH_MAX = 1_024
const SAMPLE_ORIGIN: LogOrigin = {
  containerId: 'ID',
  containerName: 'NAME',
  imageId: 'sha256:ID',
  imageName: 'IMAGE',
  command: 'COMMAND',
  createdMs: 0,
  hostname: 'HOST',
  env: [],
  labels: new Map(),
}

/**
 * Validates the tag template and the regular expressions in the log options. Throws an
 * `invalid-argument` SwarmError for a value that would fail on every node.
 */
export function checkAttributes(options: Options, field: string): void {
  withErrorContext(`${field}.tag`, () => formatTag(options, SAMPLE_ORIGIN, ''))
  for (const option of ['labels-regex', 'env-regex'])
    withErrorContext(`${field}.${option}`, () => compilePattern(options.get(option) ?? ''))
}

function compilePattern(pattern: string): Matcher {
  if (pattern.length > PATTERN_LENGTH_MAX)
    throw refusal(`a pattern can have at most ${PATTERN_LENGTH_MAX} characters`)
  return newLinearMatcher(pattern)
}

/** Returns whether the pattern of a log option selects a name. */
export type NameTest = (option: string, pattern: string, name: string) => boolean

/**
 * Returns a test whose calls share one budget of work, and which throws if the budget is used up.
 * It remembers its results, because the tasks of a service mostly have the same names.
 */
export function newNameTest(): NameTest {
  const budget = new PatternBudget()
  const known = new Map<string, { matcher: Matcher; results: Map<string, boolean> }>()
  return (option, pattern, name) => {
    const entry = known.getOrInsertComputed(pattern, () => ({
      matcher: withErrorContext(option, () => compilePattern(pattern)),
      results: new Map<string, boolean>(),
    }))
    return entry.results.getOrInsertComputed(name, () => budget.test([entry.matcher], name, option))
  }
}

/**
 * Renders the container's log tag from the template in the `tag` option. `otherwise` is the default
 * template.
 */
export function formatTag(options: Options, origin: LogOrigin, otherwise: string): string {
  const template = options.get('tag') || otherwise
  if (!template.includes('{{')) return template
  return compileTemplate(template, { isStrict: true, workMax: WORK_MAX })(toTemplate(origin))
}

/**
 * Returns the selected labels and environment variables by name. If a label and a variable have the
 * same name, the variable is used.
 */
export function listAttributes(
  options: Options,
  { labels, env }: LogOrigin,
  test: NameTest = newNameTest(),
): ReadonlyMap<string, string> {
  const variables = new Map(
    env.flatMap((entry) => {
      const at = entry.indexOf('=')
      return at < 0 ? [] : [[entry.slice(0, at), entry.slice(at + 1)] as const]
    }),
  )
  return new Map([
    ...selectAttributes(labels, options, 'labels', test),
    ...selectAttributes(variables, options, 'env', test),
  ])
}

export function shortId(id: string): string {
  return id.slice(id.indexOf(':') + 1).slice(0, SHORT_ID_LENGTH)
}

function selectAttributes(
  from: ReadonlyMap<string, string>,
  options: Options,
  option: 'labels' | 'env',
  test: NameTest,
): readonly (readonly [string, string])[] {
  const names = new Set((options.get(option) ?? '').split(','))
  const pattern = options.get(`${option}-regex`) ?? ''
  return [...from].filter(
    ([name]) => names.has(name) || (pattern !== '' && test(`${option}-regex`, pattern, name)),
  )
}

function toTemplate(origin: LogOrigin): TemplateObject {
  const { containerId, containerName, imageId, imageName, command, hostname } = origin
  return {
    ID: shortId(containerId),
    FullID: containerId,
    Name: containerName,
    ImageID: shortId(imageId),
    ImageFullID: imageId,
    ImageName: imageName,
    Command: command,
    Hostname: hostname,
    ContainerID: containerId,
    ContainerName: `/${containerName}`,
    ContainerImageID: imageId,
    ContainerImageName: imageName,
    ContainerLabels: origin.labels,
    ContainerEnv: origin.env,
    DaemonName: 'docker',
  }
}
