/** Lists the API tokens for administrators, each with its scope and the use of its quota. */
import { ask } from '../data/api.js'
import { html } from '../html.js'
import { compareText } from '../model/cluster-state.js'
import { formatBytes, formatCores } from '../model/format.js'
import { Empty, ErrorBox, Loading } from '../widgets/basics.js'
import { useLoaded } from '../widgets/loading.js'
import { table } from '../widgets/table.js'

/** @typedef {{ Tasks: number, NanoCPUs: number, MemoryBytes: number }} Amounts */
/**
 * @typedef {object} Token
 * @property {string} ID
 * @property {string} Name
 * @property {string} Role
 * @property {string[]} Stacks
 * @property {Record<string, string>} Labels
 * @property {string} [ExpiresAt]
 * @property {Amounts} [Quota]
 * @property {Amounts} [Usage]
 */

/** @type {readonly [keyof Amounts, string, (amount: number) => string][]} */
const RESOURCES = [
  ['Tasks', 'tasks', String],
  ['NanoCPUs', 'CPUs', (nanoCpus) => formatCores(nanoCpus / 1e9)],
  ['MemoryBytes', 'of memory', formatBytes],
]

export function Tokens() {
  const { value, error } = useLoaded(
    (signal) => /** @type {Promise<Token[]>} */ (ask('GET /tsswarm/v1/tokens', { signal })),
    [],
  )
  if (value === undefined)
    return error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`
  if (value.length === 0)
    return html`<${Empty} title="No tokens" words=${['token', 'create', 'NAME', '--role', 'ROLE']}>A token gives a person or a pipeline limited access.<//>`
  return table({
    label: 'Tokens',
    rows: value.toSorted((a, b) => compareText(a.Name, b.Name)),
    hasFilter: true,
    columns: [
      { title: 'Name', value: ({ Name }) => Name },
      { title: 'Role', width: 10, value: ({ Role }) => Role },
      { title: 'Scope', value: formatScope },
      { title: 'Quota', value: formatQuota },
      { title: 'Expires', width: 12, value: ({ ExpiresAt }) => ExpiresAt?.slice(0, 10) ?? 'never' },
    ],
  })
}

/** @param {Token} token */
function formatScope({ Stacks, Labels }) {
  const labels = Object.entries(Labels).map(([key, value]) => `${key}=${value}`)
  return [...Stacks.map((stack) => `stack ${stack}`), ...labels].join(', ') || 'everything'
}

/** @param {Token} token */
function formatQuota({ Quota, Usage }) {
  if (Quota === undefined || Usage === undefined) return 'none'
  return RESOURCES.filter(([key]) => Quota[key] > 0)
    .map(([key, unit, format]) => `${format(Usage[key])}/${format(Quota[key])} ${unit}`)
    .join(', ')
}
