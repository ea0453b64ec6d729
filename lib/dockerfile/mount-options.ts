/** Parses the value of `RUN --mount`. `engine/builds/run-mounts.ts` prepares the mounts. */
import { findBytes } from '../amount.ts'
import { refusal } from '../errors.ts'

export type MountOptions = {
  readonly type: (typeof TYPES)[number]
  readonly id: string
  readonly from: string
  readonly source: string
  readonly target: string
  readonly env: string | undefined
  readonly isReadOnly: boolean
  readonly isRequired: boolean
  /** Whether several commands can use a cache at the same time. */
  readonly isShared: boolean
  readonly sizeBytes: number
  readonly uid: number
  readonly gid: number
  readonly mode: number | undefined
}

const TYPES = ['bind', 'cache', 'secret', 'ssh', 'tmpfs'] as const
const COMMON = ['type', 'id', 'source', 'target', 'ro', 'rw']
const OPTIONS: Readonly<Record<MountOptions['type'], readonly string[]>> = {
  bind: ['from'],
  cache: ['from', 'sharing', 'uid', 'gid', 'mode'],
  secret: ['env', 'required', 'uid', 'gid', 'mode'],
  ssh: ['required', 'uid', 'gid', 'mode'],
  tmpfs: ['size'],
}
const SYNONYMS: ReadonlyMap<string, string> = new Map([
  ['dst', 'target'],
  ['destination', 'target'],
  ['src', 'source'],
  ['readonly', 'ro'],
  ['readwrite', 'rw'],
])

/** Splits the value at its commas, except in a field that is in double quotes. */
export function splitMountOptions(text: string): ReadonlyMap<string, string> {
  return new Map(
    [...text.matchAll(/"([^"]*)"(?=,|$)|[^,]+/g)].map(([plain, quoted]) => {
      const [key = '', ...value] = (quoted ?? plain).split('=')
      const name = key.toLowerCase()
      return [SYNONYMS.get(name) ?? name, value.join('=')] as const
    }),
  )
}

/** Parses and checks the options. `expand` replaces the variables in a value. */
export function parseMountOptions(text: string, expand: (value: string) => string): MountOptions {
  const options = new Map(
    [...splitMountOptions(text)].map(([name, value]) => [name, expand(value)]),
  )
  const refuse = (name: string, hint: string): never => {
    throw refusal(`RUN --mount: invalid value "${options.get(name)}" for ${name}: use ${hint}`)
  }
  const read = (name: string, pattern: RegExp, hint: string): string | undefined => {
    const value = options.get(name)?.toLowerCase()
    return value === undefined || pattern.test(value) ? value : refuse(name, hint)
  }
  const readSwitch = (name: string): boolean | undefined => {
    const value = read(name, /^(?:[01tf]?|true|false)$/, 'true or false')
    return value === undefined ? undefined : !/^[0f]/.test(value)
  }
  const given = options.get('type')?.toLowerCase() ?? 'bind'
  const type = TYPES.find((each) => each === given) ?? refuse('type', TYPES.join(', '))
  const other = [...options.keys()].find((name) => ![...COMMON, ...OPTIONS[type]].includes(name))
  if (other !== undefined)
    throw refusal(`RUN --mount=type=${type}: the option ${other} is not supported`)
  const mode = read('mode', /^0*[0-7]{1,4}$/, 'an octal mode')
  const sharing = read('sharing', /^(?:shared|private|locked)$/, 'shared, private or locked')
  return {
    type,
    id: options.get('id') ?? '',
    from: options.get('from') ?? '',
    source: options.get('source') ?? '',
    target: options.get('target') ?? '',
    env: options.get('env'),
    isReadOnly: options.has('rw') ? !readSwitch('rw') : (readSwitch('ro') ?? type === 'bind'),
    isRequired: readSwitch('required') ?? false,
    isShared: (sharing ?? 'shared') === 'shared',
    sizeBytes: findBytes(options.get('size') ?? '0') ?? refuse('size', 'a size like 512m'),
    uid: Number(read('uid', /^[0-3]?\d{1,9}$/, 'a number') ?? 0),
    gid: Number(read('gid', /^[0-3]?\d{1,9}$/, 'a number') ?? 0),
    mode: mode === undefined ? undefined : Number.parseInt(mode, 8),
  }
}
