/** Describes API tokens, and turns the form for a token into its request and its command. */
import { formatBytes, formatCores, splitLines } from './format.js'

/** @typedef {import('../../rules/api/access.ts').QuotaJson} Amounts */
/** @typedef {import('../../rules/api/access.ts').TokenJson} Token */
/**
 * The keys are the flags of `tsswarm token`. `expires` is a number of days, empty for never, or
 * `kept`. `max-memory` is in MiB. `previews-only` is `true` or empty.
 * @typedef {Record<'role' | 'stack' | 'label' | 'domain' | 'grant' | 'expires' | 'max-tasks' | 'max-cpu' | 'max-memory' | 'previews-only', string>} TokenForm
 */

const MIB = 2 ** 20
const DAY_SECONDS = 86_400
/** @type {TokenForm} */
const BLANK = {
  role: '',
  stack: '',
  label: '',
  domain: '',
  grant: '',
  expires: '',
  'max-tasks': '',
  'max-cpu': '',
  'max-memory': '',
  'previews-only': '',
}

/** @type {readonly [keyof Amounts, string, (amount: number) => string][]} */
const RESOURCES = [
  ['Tasks', 'tasks', String],
  ['NanoCPUs', 'CPUs', (nanoCpus) => formatCores(nanoCpus / 1e9)],
  ['MemoryBytes', 'of memory', formatBytes],
]

/** @param {Token} token */
export function formatScope({ Stacks, Labels, PreviewsOnly, Domains }) {
  const scope = [...Stacks.map((stack) => `stack ${stack}`), ...listLabels(Labels)]
  const text = [...scope, ...(PreviewsOnly ? ['only previews'] : [])].join(', ') || 'everything'
  return Domains ? `${text}, only ${Domains.join(' and ')}` : text
}

/** @param {Token} token */
export function formatQuota({ Quota, Usage }) {
  if (Quota === undefined || Usage === undefined) return ''
  return RESOURCES.filter(([key]) => Quota[key])
    .map(([key, unit, format]) => `${format(Usage[key] ?? 0)}/${format(Quota[key] ?? 0)} ${unit}`)
    .join(', ')
}

/** Says how the token's callers prove who they are. @param {Token} token */
export function formatProof({ Trust, People }) {
  const rule = People ?? Trust
  if (rule === undefined) return 'secret'
  const claims = Object.entries(rule.Claims).map(([name, values]) => `${name}=${values.join('|')}`)
  return `${People ? 'people' : 'jobs'} of ${rule.Issuer.replace('https://', '')} with ${claims.join(' ')}${People?.Omitted ? `, without ${People.Omitted.join(', ')}` : ''}`
}

/** @param {Token} token @param {number} nowMs */
export function isExpired({ ExpiresAt }, nowMs) {
  return ExpiresAt !== undefined && Date.parse(ExpiresAt) <= nowMs
}

/** Returns the form for a token, or for a new one. @param {Token} [token] @returns {TokenForm} */
export function toForm(token) {
  if (token === undefined) return { ...BLANK, role: 'view', expires: '90' }
  const { Tasks = 0, NanoCPUs = 0, MemoryBytes = 0 } = token.Quota ?? {}
  return {
    role: token.Role,
    stack: token.Stacks.join(' '),
    label: listLabels(token.Labels).join('\n'),
    domain: token.Domains?.join(' ') ?? '',
    grant: token.Grants.join('\n'),
    expires: token.ExpiresAt === undefined ? '' : 'kept',
    'max-tasks': String(Tasks || ''),
    'max-cpu': String(NanoCPUs / 1e9 || ''),
    'max-memory': String(MemoryBytes / MIB || ''),
    'previews-only': token.PreviewsOnly ? 'true' : '',
  }
}

/**
 * Returns the request and the flags for the settings that differ from the token. Settings that the
 * user left alone are not sent, so they cannot undo another administrator's change.
 * @param {TokenForm} given
 * @param {Token} [token]
 */
export function describeChange(given, token) {
  const before = token === undefined ? BLANK : toForm(token)
  // The role admin takes no limits, and the form hides them.
  const form = given.role === 'admin' ? { ...BLANK, role: 'admin', expires: given.expires } : given
  /** @type {Record<keyof TokenForm, string[]>} */
  const values = {
    role: [form.role],
    stack: form.stack.split(/[\s,]+/).filter(Boolean),
    label: splitLines(form.label),
    domain: form.domain.split(/[\s,]+/).filter(Boolean),
    grant: splitLines(form.grant),
    expires: form.expires ? [`${form.expires}d`] : [],
    'max-tasks': splitLines(form['max-tasks']),
    'max-cpu': splitLines(form['max-cpu']),
    'max-memory': splitLines(form['max-memory']).map((amount) => `${amount}m`),
    'previews-only': splitLines(form['previews-only']),
  }
  const keys = /** @type {(keyof TokenForm)[]} */ (Object.keys(values))
  const changed = keys.filter((key) => form[key] !== before[key])
  const labels = values.label.map((text) => [
    text.split('=')[0],
    text.split('=').slice(1).join('='),
  ])
  const Quota = {
    Tasks: Number(form['max-tasks']),
    NanoCPUs: Math.round(Number(form['max-cpu']) * 1e9),
    MemoryBytes: Math.round(Number(form['max-memory']) * MIB),
  }
  return {
    body: {
      ...(changed.includes('role') && { Role: form.role }),
      ...(changed.includes('stack') && { Stacks: values.stack }),
      ...(changed.includes('label') && { Labels: Object.fromEntries(labels) }),
      ...(changed.includes('domain') && { Domains: values.domain }),
      ...(changed.includes('grant') && { Grants: values.grant }),
      ...(changed.includes('expires') && { LifetimeSeconds: Number(form.expires) * DAY_SECONDS }),
      ...(changed.some((key) => key.startsWith('max-')) && { Quota }),
      ...(changed.includes('previews-only') && { PreviewsOnly: form['previews-only'] !== '' }),
    },
    flags: changed.flatMap((key) =>
      values[key].length === 0 && token !== undefined
        ? ['--clear', key]
        : values[key].flatMap((value) => [`--${key}`, ...(key === 'previews-only' ? [] : [value])]),
    ),
  }
}

/**
 * Returns texts such as `service:read,logs`. A kind that has all of its `verbs` becomes `service:*`.
 * @param {readonly string[]} permissions @param {Record<string, readonly string[]>} [verbs]
 */
export function groupPermissions(permissions, verbs = {}) {
  return [...Map.groupBy(permissions, (each) => each.split(':')[0] ?? '')].map(([kind, own]) => {
    const isWhole = own.length > 1 && own.length === verbs[kind]?.length
    return `${kind}:${isWhole ? '*' : own.map((each) => each.split(':')[1]).join(',')}`
  })
}

/** @param {Token['Labels']} labels */
function listLabels(labels) {
  return Object.entries(labels).map(([key, value]) => `${key}=${value}`)
}
