/** The Routes tab of a stack: the routes that it remembers (docs/stack-settings.md), and those that it serves. */
import { call } from '../data/api.js'
import { html } from '../html.js'
import { Badge, Empty, ErrorBox, Loading } from '../widgets/basics.js'
import { Section } from '../widgets/details.js'
import { ActionDialog, DialogButton, rowButton } from '../widgets/dialog.js'
import { Field, SelectField, useForm } from '../widgets/fields.js'
import { usePolled } from '../widgets/loading.js'
import { notify } from '../widgets/notices.js'
import { table } from '../widgets/table.js'
import { ServedRoutes } from './routes.js'

/** @import { StackSettingsJson } from '../../rules/api/stack-settings.ts' */
/** @import { RouteEdit } from '../../rules/api/stacks.ts' */
/** @import { ClusterState, Service } from '../model/cluster-state.js' */
/** @typedef {StackSettingsJson['Routes'][number]} Remembered */
/** @typedef {{ stack: string, names: readonly string[], reload: () => void }} Props */

/** @param {{ state: ClusterState, stack: string, services: Service[], updatedMs: number, isEditable: boolean }} props */
export function RoutesTab({ state, stack, services, updatedMs, isEditable }) {
  const { value, error, reload } = usePolled(
    (signal) => call('GET /stacks/:name/settings', { name: stack }, { signal }),
    [stack, updatedMs],
  )
  if (value === undefined)
    return error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`
  const props = { stack, names: value.Services, reload }
  const add =
    isEditable &&
    html`<${DialogButton} label="Add route" look="primary" dialog=${RouteDialog} ...${props} />`
  return html`
    <${ErrorBox} error=${error} />
    <${Section} title="Remembered routes" tools=${add}>
      ${
        value.Routes.length === 0
          ? html`<${Empty} title="No remembered routes">Such a route gives a service a domain with HTTPS, without a change to the Compose file.<//>`
          : routeTable(value.Routes, isEditable && props)
      }
    <//>
    <${ServedRoutes} ...${{ state, services }} />`
}

/** @param {readonly Remembered[]} routes @param {Props | false} props false without the right to change them */
function routeTable(routes, props) {
  return table({
    label: 'Remembered routes',
    rows: routes.map((route) => ({ ...route, ID: route.Name })),
    columns: [
      // The options are left out, because they can hold passwords.
      { title: 'Route', show: ({ Route }) => Route.split(',')[0] },
      { title: 'Service', width: 20, show: ({ Service }) => Service },
      {
        title: 'Rights of',
        width: 14,
        show: ({ Tokens }) => Tokens?.join(', ') ?? 'administrator',
      },
      {
        title: 'State',
        width: 24,
        show: ({ Active }) =>
          html`<${Badge} tone=${Active ? 'running' : 'waiting'} word=${Active ? 'active' : 'waits for a deployment'} />`,
      },
      {
        title: '',
        width: 16,
        show: (route) =>
          props && [
            rowButton('Change', route.Name, RouteDialog, { ...props, route }),
            rowButton('Remove', route.Name, RemoveDialog, { ...props, route }),
          ],
      },
    ],
  })
}

/** @param {Props} props @param {RouteEdit} body */
async function edit({ stack, reload }, body) {
  const { Warnings = [] } = await call('POST /stacks/:name/routes', { name: stack, body })
  for (const warning of Warnings) notify('waiting', warning)
  reload()
}

/** Adds a route, or replaces `route`. @param {Props & { route?: Remembered, onClose: () => void }} props */
function RouteDialog(props) {
  const { stack, names, route, onClose } = props
  const [form, bind] = useForm({
    service: route?.Service ?? names[0] ?? '',
    route: route?.Route ?? '',
  })
  const [Service, Route] = [form.service.trim(), form.route.trim()]
  const Remove = route ? [route.Name] : []
  const run = () => edit(props, { Add: [{ Service, Route }], Remove })
  const words = [
    ...['stack', 'follow', ...Remove.flatMap((name) => ['--route-rm', name])],
    ...['--route', `${Service || 'SERVICE'}=${Route || 'ROUTE'}`, stack],
  ]
  const options = [...new Set([...names, route?.Service ?? []].flat())].map((name) => [name, name])
  return html`
    <${ActionDialog} title=${route ? `Change ${route.Name}` : `Add a route to ${stack}`} verb="Save" ...${{ words, run, onClose }}>
      <${Field} label="Route" hint="host[/path][:container port], served with HTTPS" required placeholder="shop.example.com" ...${bind('route')} />
      ${
        names.length > 0
          ? html`<${SelectField} label="Service" options=${options} ...${bind('service')} />`
          : html`<${Field} label="Service" hint="as the Compose file names it" required ...${bind('service')} />`
      }
      <p class="muted">${names.length > 0 ? 'The service gets the route at once' : 'The first deployment gets the route'}, and no longer publishes the ports 80 and 443. The domain must point to your hosts.</p>
    <//>`
}

/** @param {Props & { route: Remembered, onClose: () => void }} props */
function RemoveDialog(props) {
  const { stack, route, onClose } = props
  const run = () => edit(props, { Remove: [route.Name] })
  return html`
    <${ActionDialog} title=${`Remove ${route.Name}`} verb="Remove" isDestructive words=${['stack', 'follow', '--route-rm', route.Name, stack]} ...${{ run, onClose }}>
      <p>From now on, this address does not reach ${route.Service}.</p>
    <//>`
}
