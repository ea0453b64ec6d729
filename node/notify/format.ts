/**
 * Turns a notice into the request that each type of destination expects. Titles and texts can come
 * from tasks, so every format keeps them from becoming markup or mentions.
 */
import type { SwarmIdentity } from '../../manager/model/notify/swarm-name.ts'
import type { DestinationSpec, Notice } from '../../proto/gen/notify.ts'

/** A request without content is a GET. */
export type WebRequest = {
  readonly url: URL
  readonly content?: { readonly type: string; readonly body: string }
}

const SLACK_ICONS = { failed: ':red_circle:', succeeded: ':white_check_mark:', resolved: ':ok:' }
const NTFY_TAGS = { failed: 'red_circle', succeeded: 'white_check_mark', resolved: 'ok' }
const ICONS = { failed: '🔴', succeeded: '✅', resolved: '🆗' }
/** ntfy turns a text of more than 4,096 bytes into an attachment. */
const NTFY_BYTES_MAX = 4_090
/** Each line is an element of the card, and Teams drops a card of more than 28 kB. */
const TEAMS_LINES_MAX = 40

/** Returns the title for people. The end of a problem has the same title as its start. */
export function formatTitle(notice: Notice, swarm: SwarmIdentity): string {
  return `[${swarm.name}] ${formatStatus(notice)}`
}

export function formatRequest(
  spec: DestinationSpec,
  notice: Notice,
  swarm: SwarmIdentity,
): WebRequest {
  const url = new URL(spec.url)
  const title = formatTitle(notice, swarm)
  switch (spec.type) {
    // Older versions of Uptime Kuma take only GET.
    case 'heartbeat':
      return { url }
    case 'ntfy':
      return toNtfy(url, title, notice)
    case 'slack':
      return toPost(url, toSlack(title, notice))
    case 'discord':
      return toDiscord(url, title, notice)
    case 'teams':
      return toPost(url, toTeams(title, notice))
    case 'telegram':
      return toTelegram(url, title, notice)
    case 'webhook':
    case 'email':
      return toPost(url, toJson(notice, swarm))
    default:
      return spec.type satisfies never
  }
}

function formatStatus({ status, title }: Notice): string {
  return status === 'resolved' ? `Resolved: ${title}` : title
}

function toPost(url: URL, json: object): WebRequest {
  return { url, content: { type: 'application/json', body: JSON.stringify(json) } }
}

function toJson(notice: Notice, swarm: SwarmIdentity): object {
  return {
    ID: notice.id,
    Key: notice.key,
    Kind: notice.kind,
    Status: notice.status,
    Title: formatStatus(notice),
    Text: notice.text,
    Stack: notice.stack,
    SwarmID: swarm.id,
    SwarmName: swarm.name,
    Time: new Date(notice.wallMs).toISOString(),
  }
}

/** Unlike headers, parameters can hold any text. Those in the user's URL win. */
function toNtfy(url: URL, title: string, notice: Notice): WebRequest {
  const { status } = notice
  const priority = status === 'failed' ? 'high' : 'default'
  const text = url.searchParams.has('title') ? `${title}\n${notice.text}` : notice.text
  for (const [name, value] of Object.entries({ title, tags: NTFY_TAGS[status], priority }))
    if (!url.searchParams.has(name)) url.searchParams.set(name, value)
  const body = Buffer.from(text || notice.title).toString('utf8', 0, NTFY_BYTES_MAX)
  return { url, content: { type: 'text/plain; charset=utf-8', body } }
}

/** Without angle brackets, a text can mention nobody and hide no link. */
function toSlack(title: string, { status, text }: Notice): object {
  const quote = (part: string): string =>
    part.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')
  const head = quote(withoutMentions(title)).replaceAll('`', "'")
  const block = text && `\n${toCodeBlock(quote(text))}`
  return { text: `${SLACK_ICONS[status]} ${head}${block}`, unfurl_links: false }
}

/** The content has room for 2,000 characters, and the description of an embed for 4,096. */
function toDiscord(url: URL, title: string, { status, text }: Notice): WebRequest {
  // Without a version, Discord counts the time to wait in milliseconds.
  url.pathname = url.pathname.replace(/\/api\/(?:v\d{1,2}\/)?webhooks\//, '/api/v10/webhooks/')
  // Without this, Discord also reports success for a message that it has not stored.
  url.searchParams.set('wait', 'true')
  return toPost(url, {
    content: `${ICONS[status]} ${title.replace(/[\\*_~|`<>[\]@:]/g, '\\$&')}`,
    embeds: text ? [{ description: toCodeBlock(text) }] : [],
    allowed_mentions: { parse: [] },
  })
}

/** Unlike a TextBlock, a TextRun has no Markdown. It only expands `{{DATE()}}` and `{{TIME()}}`. */
function toTeams(title: string, { status, text }: Notice): object {
  const toBlock = (line: string, style: object): object => ({
    type: 'RichTextBlock',
    spacing: 'None',
    inlines: [{ type: 'TextRun', text: line.replace(/\{(?=\{)/g, '{ '), ...style }],
  })
  const lines = text.split('\n')
  const shown = [...lines.slice(0, TEAMS_LINES_MAX), lines.slice(TEAMS_LINES_MAX).join(' ')]
  const content = {
    $schema: 'http://adaptivecards.io/schemas/adaptive-card.json',
    type: 'AdaptiveCard',
    version: '1.2',
    msteams: { width: 'Full' },
    body: [
      toBlock(`${ICONS[status]} ${title}`, { weight: 'Bolder' }),
      ...shown.filter(Boolean).map((line) => toBlock(line, { fontType: 'Monospace' })),
    ],
  }
  const contentType = 'application/vnd.microsoft.card.adaptive'
  return { type: 'message', attachments: [{ contentType, contentUrl: null, content }] }
}

/** Without a parse mode, the text has no markup. Telegram finds no mentions in a `pre` entity. */
function toTelegram(url: URL, title: string, { status, text }: Notice): WebRequest {
  const head = `${ICONS[status]} ${withoutMentions(title)}`
  const chat = Object.fromEntries(url.searchParams)
  url.search = ''
  return toPost(url, {
    ...chat,
    text: text ? `${head}\n${text}` : head,
    // Telegram counts UTF-16 units, as JavaScript does.
    entities: text ? [{ type: 'pre', offset: head.length + 1, length: text.length }] : [],
    link_preview_options: { is_disabled: true },
  })
}

function toCodeBlock(text: string): string {
  return `\`\`\`\n${text.replaceAll('`', "'")}\n\`\`\``
}

function withoutMentions(text: string): string {
  return text.replace(/(?<![a-z\d])@(?=\w)/gi, '@ ')
}
