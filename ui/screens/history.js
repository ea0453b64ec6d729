/** The History tab of a service or a stack: its revisions, and the one that a rollback restores. */
import { ask } from '../data/api.js'
import { html } from '../html.js'
import { Ago, Empty, ErrorBox, Loading } from '../widgets/basics.js'
import { useLoaded } from '../widgets/loading.js'
import { table } from '../widgets/table.js'

/** @import { Service } from '../model/cluster-state.js' */
/** @typedef {{ Revision: number, CreatedAt?: string, Author: string, Result: string, RollbackTarget: boolean, Changes: string[] }} Revision */

/** @param {{ service: Service }} props */
export function ServiceHistoryTab({ service }) {
  return html`<${HistoryTab} kind="services" name=${service.ID} updatedMs=${service.Updated} />`
}

/** @param {{ kind: 'services' | 'stacks', name: string, updatedMs: number }} props */
export function HistoryTab({ kind, name, updatedMs }) {
  const { value, error } = useLoaded(
    /** @returns {Promise<Revision[]>} */
    (signal) => ask(`GET /tsswarm/v1/${kind}/${encodeURIComponent(name)}/history`, { signal }),
    [name, updatedMs],
  )
  if (value === undefined)
    return error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`
  if (value.length === 0)
    return html`<${Empty} title="No revisions">Docker's client stores none. Each service has its own history.<//>`
  return table({
    label: 'Revisions',
    rows: value.map((each) => ({ ...each, ID: String(each.Revision) })),
    columns: [
      { title: 'Revision', value: (row) => row.Revision, width: 10 },
      {
        title: 'Created',
        show: ({ CreatedAt }) => CreatedAt && html`<${Ago} ms=${Date.parse(CreatedAt)} />`,
        width: 14,
      },
      { title: 'Author', value: (row) => row.Author, width: 12 },
      {
        title: 'Result',
        value: (row) => `${row.Result}${row.RollbackTarget ? ' (rollback target)' : ''}`,
        width: 22,
      },
      {
        title: 'Changes',
        show: (row) => row.Changes.map((change) => html`<div title=${change}>${change}</div>`),
      },
    ],
  })
}
