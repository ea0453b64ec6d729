/** Lists the destinations of notifications. Administrators add, test, resume and remove them. */
import { useState } from 'preact/hooks'
import { ask, call } from '../data/api.js'
import { isAdmin } from '../data/caller.js'
import { html } from '../html.js'
import { plural } from '../model/format.js'
import { Ago, Empty, ErrorBox, Heading, Loading } from '../widgets/basics.js'
import { ActionDialog, DialogButton, rowButton } from '../widgets/dialog.js'
import { Checkbox, Field, SelectField, useForm } from '../widgets/fields.js'
import { usePolled } from '../widgets/loading.js'
import { notify } from '../widgets/notices.js'
import { table } from '../widgets/table.js'

/** @typedef {import('../../rules/api/notifications.ts').NotifyJson} Destination */
/** @typedef {{ reload: () => void, onClose: () => void }} DialogProps */
/** @typedef {DialogProps & { destination: Destination }} RowProps */

const KINDS = ['problem', 'deployment', 'job', 'backup']
const TONES = { ok: 'running', failing: 'failed', paused: 'waiting' }
/** @type {Record<string, { label: string, example: string }>} */
const TYPES = {
  slack: { label: 'Slack', example: 'https://hooks.slack.com/services/…' },
  discord: { label: 'Discord', example: 'https://discord.com/api/webhooks/…' },
  teams: { label: 'Teams', example: 'https://….api.powerplatform.com/…' },
  telegram: {
    label: 'Telegram',
    example: 'https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT',
  },
  ntfy: { label: 'ntfy', example: 'https://ntfy.sh/TOPIC' },
  webhook: { label: 'Webhook', example: 'https://HOST/PATH' },
  email: { label: 'E-mail', example: 'smtp://HOST:587' },
  heartbeat: { label: 'Heartbeat', example: 'https://hc-ping.com/…' },
}

/** @param {{ tabs: unknown }} props */
export function Notifications({ tabs }) {
  const { value, error, reload } = usePolled(
    (signal) => call('GET /destinations', {}, { signal }),
    [],
  )
  const swarm = usePolled((signal) => ask('GET /swarm', { signal }), [])
  return html`
    <${Heading} title="Notifications" summary=${swarm.value && describeName(swarm.value)}>
      ${isAdmin() && html`<${DialogButton} label="New destination" look="primary" dialog=${AddDialog} reload=${reload} />`}
    <//>
    ${tabs}
    <${ErrorBox} error=${error} />
    ${value ? showDestinations(value, reload) : !error && html`<${Loading} />`}`
}

/** @param {{ Spec?: { Labels?: Record<string, string> } }} swarm */
function describeName({ Spec }) {
  const { 'tsswarm.name': name, 'tsswarm.restored': host } = Spec?.Labels ?? {}
  if (!name) return "Name this swarm in its messages with 'tsswarm swarm update --name NAME'"
  return `Messages call this swarm ${name}${host ? `, restored on ${host}` : ''}`
}

/** @param {readonly Destination[]} rows @param {() => void} reload */
function showDestinations(rows, reload) {
  if (rows.length === 0)
    return html`<${Empty} title="No destinations" words=${isAdmin() ? ['notify', 'add', 'NAME'] : undefined}>A destination gets a message when something is wrong, and when a deployment, a job or a backup has a result.<//>`
  return html`
    <div>${rows.map((each) => each.Error && html`<p class="box failed">Messages do not reach ${each.Name}: ${each.Error}. ${each.Queued > 0 && `Waiting: ${plural(each.Queued, 'message')}.`}</p>`)}</div>
    ${table({
      label: 'Destinations',
      rows,
      columns: [
        { title: 'Name', width: 12, value: ({ Name }) => Name },
        { title: 'To', value: ({ To, Server }) => To?.join(', ') ?? Server },
        { title: 'Gets', value: describeFilter },
        { title: 'State', width: 10, status: ({ State: word }) => ({ tone: TONES[word], word }) },
        {
          title: 'Last message',
          value: ({ LastSentAt }) => LastSentAt ?? '',
          show: ({ LastTitle, LastSentAt }) =>
            LastSentAt &&
            html`<span><${Ago} ms=${Date.parse(LastSentAt)} />: <span class="muted">${LastTitle}</span></span>`,
        },
        { title: '', width: 17, show: (each) => isAdmin() && listButtons(each, reload) },
      ],
    })}`
}

/** @param {Destination} destination @param {() => void} reload */
function listButtons(destination, reload) {
  const { Name, State } = destination
  const props = { destination, reload }
  return [
    State === 'paused' && rowButton('Resume', Name, ResumeDialog, props),
    rowButton('Test', Name, TestDialog, props),
    rowButton('Remove', Name, RemoveDialog, props),
  ]
}

/** @param {Destination} destination */
function describeFilter({ Type, Kinds, Stacks, FailuresOnly, Logs }) {
  if (Type === 'heartbeat') return 'a heartbeat'
  const kinds = Kinds.map((kind) => `${kind}s`).join(', ') || 'everything'
  return `${kinds}${Stacks.length > 0 ? ` of ${Stacks.join(', ')}` : ''}${FailuresOnly ? ' (failures only)' : ''}${Logs ? ', with logs' : ''}`
}

/** @param {DialogProps} props */
function AddDialog({ reload, onClose }) {
  const texts = { Name: '', URL: '', User: '', Password: '', From: '', To: '', Stacks: '' }
  const [form, bind] = useForm({ ...texts, Type: 'slack' })
  const [Kinds, setKinds] = useState(KINDS)
  const [FailuresOnly, setFailuresOnly] = useState(false)
  const [logs, setLogs] = useState(false)
  const { Name, Type } = form
  const isBeat = Type === 'heartbeat'
  const isMail = Type === 'email'
  const hasLogin = !['slack', 'discord', 'teams', 'telegram'].includes(Type)
  const body = {
    Name,
    Type: /** @type {Destination['Type']} */ (Type),
    URL: form.URL.trim(),
    User: hasLogin ? form.User : '',
    Password: hasLogin ? form.Password : '',
    From: isMail ? form.From : '',
    To: isMail ? split(form.To) : [],
    Kinds: isBeat || Kinds.length === KINDS.length ? [] : Kinds,
    Stacks: isBeat ? [] : split(form.Stacks),
    FailuresOnly: !isBeat && FailuresOnly,
    ...(!isBeat && logs && { Logs: logs }),
  }
  const words = [
    ...['notify', 'add', Name || 'NAME', '--type', Type],
    ...(body.User ? ['--user', body.User] : body.Password ? ['--bearer'] : []),
    ...(body.From ? ['--from', body.From] : []),
    ...body.To.flatMap((each) => ['--to', each]),
    ...body.Kinds.flatMap((each) => ['--kind', each]),
    ...body.Stacks.flatMap((each) => ['--stack', each]),
    ...(body.FailuresOnly ? ['--failures-only'] : []),
    ...(body.Logs ? ['--logs'] : []),
  ]
  const run = async () => {
    if (!isBeat && Kinds.length === 0) throw new Error('choose at least one kind of message')
    await call('POST /destinations', { body })
    reload()
  }
  /** @param {string} kind @param {boolean} isOn */
  const choose = (kind, isOn) =>
    setKinds(KINDS.filter((each) => (each === kind ? isOn : Kinds.includes(each))))
  const filters = html`
    <${Field} label="Stacks" hint="empty for the whole swarm" ...${bind('Stacks')} />
    <div class="row">
      ${KINDS.map((kind) => html`<${Checkbox} label=${`${kind}s`} isOn=${Kinds.includes(kind)} onValue=${(/** @type {boolean} */ isOn) => choose(kind, isOn)} />`)}
    </div>
    <${Checkbox} label="Send a success only if it ends a failure" isOn=${FailuresOnly} onValue=${setFailuresOnly} />
    <${Checkbox} label="Add log lines, and the output of failed health checks" isOn=${logs} onValue=${setLogs} />`
  return html`
    <${ActionDialog} title="New destination" verb="Add" ...${{ words, run, onClose }}>
      <${Field} label="Name" required ...${bind('Name')} />
      <${SelectField} label="Type" options=${Object.entries(TYPES).map(([type, { label }]) => [type, label])} ...${bind('Type')} />
      <${Field} label="URL" hint="only its host is shown later" required placeholder=${TYPES[Type]?.example} ...${bind('URL')} />
      ${isMail && html`<${Field} label="Sender" required ...${bind('From')} /><${Field} label="Recipients" hint="separated by commas" required ...${bind('To')} />`}
      ${hasLogin && html`<${Field} label="User" hint="optional" ...${bind('User')} /><${Field} label="Password" hint=${isMail ? 'optional' : 'or a token, without a user'} type="password" autocomplete="new-password" ...${bind('Password')} />`}
      ${isBeat ? html`<p>The leader calls this URL every 30 seconds. Let your monitor raise an alarm when the calls stop.</p>` : filters}
    <//>`
}

/** @param {string} text */
function split(text) {
  return text.split(/[\s,]+/).filter(Boolean)
}

/** @param {RowProps} props */
function TestDialog({ destination: { ID, Name }, reload, onClose }) {
  const run = async () => {
    const result = await call('POST /destinations/:id/test', { id: ID })
    if (result.Error) throw new Error(`the message from ${result.Node} failed: ${result.Error}`)
    notify('running', `${Name} has accepted a test message from ${result.Node}`)
    reload()
  }
  return html`
    <${ActionDialog} title=${`Test ${Name}`} verb="Send" words=${['notify', 'test', Name]} ...${{ run, onClose }}>
      <p>This manager sends a test message.</p>
    <//>`
}

/** @param {RowProps} props */
function ResumeDialog({ destination: { ID, Name }, reload, onClose }) {
  const run = () => call('POST /destinations/:id/resume', { id: ID }).then(reload)
  return html`
    <${ActionDialog} title=${`Resume ${Name}`} verb="Resume" words=${['notify', 'resume', Name]} ...${{ run, onClose }}>
      <p>This swarm was restored from a backup. If the original still runs, both will send messages.</p>
    <//>`
}

/** @param {RowProps} props */
function RemoveDialog({ destination: { ID, Name }, reload, onClose }) {
  const run = () => call('DELETE /destinations/:id', { id: ID }).then(reload)
  return html`
    <${ActionDialog} title=${`Remove ${Name}`} verb="Remove" isDestructive words=${['notify', 'rm', Name]} ...${{ run, onClose }}>
      <p>It gets no more messages, and those that wait for it are dropped.</p>
    <//>`
}
