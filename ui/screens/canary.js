/** Shows a service's canary beside its stable version, with the buttons that end the canary. */
import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { usage } from '../data/usage.js'
import { html } from '../html.js'
import { shortImageBeside } from '../model/format.js'
import { sumTraffic } from '../model/routes.js'
import { Ago } from '../widgets/basics.js'
import { Section } from '../widgets/details.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { table } from '../widgets/table.js'
import { trafficColumns } from './routes.js'
import { RollbackDialog } from './service-actions.js'

/** @import { CanaryRow } from '../../rules/api/overview.ts' */
/** @import { Service } from '../model/cluster-state.js' */

/** @param {{ service: Service, canary: CanaryRow }} props */
export function Canary({ service, canary }) {
  const { Percent, IsReady } = canary
  const { Rollout, Labels } = service
  const own = usage.value.Routes.filter(({ Service }) => Service === service.ID)
  const traffic = sumTraffic(own, ({ Version }) => Version)
  const rows = [
    { ID: 'stable', image: service.PreviousImage, percent: 100 - Percent, tasks: service },
    { ID: 'canary', image: service.Image, percent: Percent, tasks: canary },
  ]
  const buttons =
    may('service:update', Labels) &&
    html`
      <${DialogButton} label="Roll back" dialog=${RollbackDialog} service=${service} />
      ${IsReady && html`<${DialogButton} label="Promote" look="primary" dialog=${PromoteDialog} service=${service} />`}`
  return html`
    <${Section} title="Canary" tools=${buttons}>
      ${Rollout && html`<p class="muted"><span role="status">The ${Rollout.Message}.</span> It began <${Ago} ms=${Rollout.Started} />.</p>`}
      ${table({
        label: 'Versions',
        rows,
        columns: [
          { title: 'Version', width: 10, show: ({ ID }) => ID },
          {
            title: 'Image',
            show: ({ image }) =>
              html`<code title=${image}>${shortImageBeside(image, image === service.Image ? service.PreviousImage : service.Image)}</code>`,
          },
          {
            title: 'Tasks',
            width: 11,
            show: ({ tasks }) => `${tasks.Running} of ${tasks.Desired}`,
          },
          { title: 'Share', width: 9, show: ({ percent }) => `${percent}%` },
          ...trafficColumns((/** @type {{ ID: string }} */ { ID }) => traffic.get(ID)),
        ],
      })}
    <//>`
}

/** @param {{ service: Service, onClose: () => void }} props */
function PromoteDialog({ service: { ID, Name }, onClose }) {
  const run = () => call('POST /services/:id/promote', { id: ID })
  return html`
    <${ActionDialog} title=${`Promote the canary of ${Name}`} verb="Promote" words=${['service', 'promote', Name]} ...${{ run, onClose }}>
      <p>The new version will replace all tasks and get all requests.</p>
    <//>`
}
