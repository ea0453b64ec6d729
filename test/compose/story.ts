/**
 * Generates a story from a seed: a small Compose project, and the change that its user makes. The
 * values come from `service-keys.ts`, and the schema says in which forms they can be written.
 */
import { hash } from 'node:crypto'
import { SERVICE_KEYS } from '../../lib/compose/schema.ts'
import {
  at,
  isObject,
  type Json,
  type JsonObject,
  listAt,
  objectAt,
  textAt,
} from '../../lib/json/json.ts'
import { newSeededRandom, type SeededRandom } from '../../lib/random.ts'
import { BRIEF_WATCH } from '../e2e/cluster.ts'
import { IMAGE_VOLUME, PROBE, SCRATCH } from './images.ts'
import {
  type Draft,
  findLender,
  hasCopies,
  JOB,
  KEYS,
  NAMESPACE_KEYS,
  pick,
  subnetOf,
} from './service-keys.ts'

export type Mount = {
  readonly kind: 'volume' | 'anonymous' | 'project' | 'tmpfs' | 'config' | 'secret' | 'none'
  readonly source: string
  readonly target: string
  readonly isReadOnly: boolean
}

export type Service = {
  readonly name: string
  readonly port: number
  readonly isJob: boolean
  /** The keys as they were drawn, before the schema has chosen their forms. */
  readonly keys: JsonObject
  /** The paths at which the probe looks. */
  readonly mounts: readonly Mount[]
}

/** The texts of files by their paths. A path that ends with a slash is an empty folder. */
export type Files = Readonly<Record<string, string>>

export type Story = {
  readonly seed: number
  /** The name of the project and of the stack. */
  readonly name: string
  readonly services: readonly Service[]
  /** The user and group ID of the project's files. */
  readonly owner: number
  readonly files: Files
  /** The files that the user writes before the third deployment. */
  readonly changed: Files
  /** The files that the user deletes then. */
  readonly deleted: readonly string[]
  /** The name of the service that crashes. */
  readonly victim: string
}

const formatVariables = (tag: number, level: string): string =>
  `TAG=${tag}\nLEVEL=${level}\nFROM_FILE=dotenv\nTOKEN=token-${level}\n`

const FILES: Files = {
  '.env': formatVariables(1, 'low'),
  'app.env': '# a comment\nQUOTED="a b"\nLEVEL=file\nDERIVED=$QUOTED-c\n',
  'app.conf': 'first\n',
  'private.key': 'first\n',
  'conf/main.conf': 'first\n',
  'conf/extra/old.conf': 'first\n',
  'data/notes.txt': 'first\n',
  'data/old.txt': 'first\n',
  'site/index.html': 'first\n',
  'empty/': '',
}

const EDITED = ['app.conf', 'private.key', 'conf/main.conf', 'data/notes.txt', 'site/index.html']

const CHANGES: readonly Pick<Story, 'changed' | 'deleted'>[] = [
  { changed: { '.env': formatVariables(1, 'high'), 'app.env': 'QUOTED=new\n' }, deleted: [] },
  { changed: { '.env': formatVariables(2, 'low') }, deleted: [] },
  { changed: Object.fromEntries(EDITED.map((path) => [path, 'second\n'])), deleted: [] },
  {
    changed: { 'conf/new.conf': 'new\n', 'data/new.txt': 'new\n', 'site/new.html': 'new\n' },
    deleted: ['conf/extra/old.conf', 'data/old.txt'],
  },
]

/** A job ends at once, so only the keys that affect its files matter. */
const JOB_KEYS: ReadonlySet<string> = new Set(['image', 'volumes', 'environment', 'user'])

export function newStory(seed: number): Story {
  const random = newSeededRandom(`compose/${seed}`)
  const names = ['db', 'app', 'web'].slice(0, pick(random, [1, 1, 1, 2, 2, 3]))
  const hasJob = names.length > 1 && random.integer(4) === 0
  const services: Service[] = []
  for (const [index, name] of (hasJob ? names.with(0, JOB) : names).entries()) {
    const port = 8_000 + index
    const draft = { random: random.split(name), seed, name, index, port, earlier: services, hasJob }
    const keys = drawKeys(draft)
    services.push({ name, port, isJob: name === JOB, keys, mounts: listMounts(keys) })
  }
  const file = newComposeFile(services, seed, random.split('forms'))
  return {
    seed,
    name: `s${seed}`,
    services,
    owner: pick(random, [0, 33, 1_000]),
    files: { ...FILES, 'compose.yaml': JSON.stringify(file, undefined, 2) },
    ...pick(random, CHANGES),
    victim: pick(
      random,
      services.filter(({ isJob }) => !isJob),
    ).name,
  }
}

/** Returns a text that changes if the story or the probe changes, and a recording is thus too old. */
export function digestOf(story: Story): string {
  return hash('sha256', JSON.stringify([story, PROBE])).slice(0, 16)
}

function drawKeys(draft: Omit<Draft, 'keys'>): JsonObject {
  const keys: Record<string, Json> = {}
  for (const [key, { percent, draw }] of Object.entries(KEYS)) {
    // Each key has its own numbers, so that a new key leaves most stories as they are.
    const random = draft.random.split(key)
    if (random.integer(100) >= percent || (draft.name === JOB && !JOB_KEYS.has(key))) continue
    if (NAMESPACE_KEYS.has(key) && findLender(keys) !== undefined) continue
    const value = draw({ ...draft, random, keys })
    if (value !== undefined) keys[key] = value
  }
  // The host lacks the image's user, and `drawUser` says why that matters.
  if (hasCopies(keys) && textAt(keys, 'image').startsWith('strict')) keys['user'] ??= '33'
  return keys
}

function newComposeFile(services: readonly Service[], seed: number, random: SeededRandom): Json {
  const entries = services.map(({ name, keys }) => {
    const spelled = Object.entries(keys).map(([key, value]) => [
      key,
      spell(key, value, random.split(`${name}/${key}`)),
    ])
    const service = {
      ...Object.fromEntries(spelled),
      volumes: [...listAt(keys, 'volumes'), `$CHANNEL/${name}:/probe:ro`],
      stop_grace_period: '20s',
      deploy: BRIEF_WATCH,
    }
    return [name, service]
  })
  const used = (section: string, all: JsonObject): JsonObject => {
    const text = JSON.stringify(services.map(({ keys }) => keys[section]))
    return Object.fromEntries(Object.entries(all).filter(([name]) => text.includes(`"${name}`)))
  }
  const back = { ipam: { config: [{ subnet: `${subnetOf(seed)}.0/24` }] } }
  return {
    services: Object.fromEntries(entries),
    networks: used('networks', { front: {}, back }),
    volumes: used('volumes', { store: {}, other: {}, inner: {} }),
    configs: used('configs', {
      'from-file': { file: './app.conf' },
      inline: { content: '$LEVEL\n' },
    }),
    secrets: used('secrets', { key: { file: './private.key' }, token: { environment: 'TOKEN' } }),
  }
}

/** Writes the value in one of the forms that the schema allows for the key. */
function spell(key: string, value: Json, random: SeededRandom): Json {
  const forms = SERVICE_KEYS[key]?.forms ?? []
  if (random.integer(2) === 0) return value
  if (isObject(value) && forms.includes('list of NAME=VALUE'))
    return Object.entries(value).map(([name, each]) => (each === null ? name : `${name}=${each}`))
  if (Array.isArray(value) && value.length === 1 && forms.includes('string')) return value[0]
  return typeof value === 'boolean' ? String(value) : value
}

function listMounts(keys: JsonObject): readonly Mount[] {
  const plain = (kind: Mount['kind'], target: string): Mount => ({
    kind,
    source: '',
    target,
    isReadOnly: false,
  })
  const files = (kind: 'config' | 'secret', folder: string): readonly Mount[] =>
    listAt(keys, `${kind}s`).map((each) => {
      const target = textAt(each, 'target') || String(each)
      return {
        kind,
        source: textAt(each, 'source') || String(each),
        target: target.startsWith('/') ? target : `${folder}/${target}`,
        isReadOnly: true,
      }
    })
  return [
    ...listAt(keys, 'volumes').map(parseMount),
    ...listAt(keys, 'tmpfs').map((each) => plain('tmpfs', String(each).replace(/:.*/, ''))),
    ...files('config', ''),
    ...files('secret', '/run/secrets'),
    ...(textAt(keys, 'image').startsWith('strict') ? [plain('anonymous', IMAGE_VOLUME)] : []),
    plain('none', SCRATCH),
  ]
}

function parseMount(mount: Json): Mount {
  const parts = typeof mount === 'string' ? mount.split(':') : []
  if (parts.length === 1) parts.unshift('')
  const [source = textAt(mount, 'source'), target = textAt(mount, 'target'), mode] = parts
  const isReadOnly = mode === 'ro' || at(mount, 'read_only') === true
  if (textAt(mount, 'type') === 'tmpfs') return { kind: 'tmpfs', source, target, isReadOnly }
  if (source === '') return { kind: 'anonymous', source, target, isReadOnly }
  return { kind: source.startsWith('.') ? 'project' : 'volume', source, target, isReadOnly }
}

/** Returns the names under which another service might reach this one. */
export function listNames(story: Story, { name, keys }: Service): readonly string[] {
  const aliases = Object.values(objectAt(keys, 'networks')).flatMap((each) =>
    listAt(each, 'aliases').map(String),
  )
  const isLinked = story.services.some((each) =>
    textAt(listAt(each.keys, 'links')[0]).startsWith(`${name}:`),
  )
  const lender = findLender(keys)
  const names = [
    name,
    textAt(keys, 'container_name') || `${story.name}-${name}-1`,
    textAt(keys, 'hostname'),
    ...aliases,
    ...(lender === undefined ? [] : [lender, 'localhost']),
    isLinked ? `linked-${name}` : '',
  ]
  return names.filter((each) => each !== '')
}
