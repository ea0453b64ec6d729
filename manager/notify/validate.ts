/** Checks the settings of a new destination. No error repeats its URL or its password. */
import { refusal } from '../../lib/errors.ts'
import type { DestinationSpec } from '../../proto/gen/notify.ts'

const KINDS = ['problem', 'deployment', 'job', 'backup']
const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$/
const STACK = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$/
const ADDRESS = /^[\w.!#$%&'*+/=?^`{|}~-]{1,64}@[a-zA-Z0-9][a-zA-Z0-9.-]{0,99}$/
const MAIL_SCHEMES = ['smtp:', 'smtps:', 'smtp+insecure:']
const TELEGRAM_PARAMETERS = ['chat_id', 'message_thread_id']
const TEXT_LENGTH_MAX = 2_000
const CA_LENGTH_MAX = 8_000
const LIST_LENGTH_MAX = 20

/** Throws SwarmError `invalid-argument` if the destination cannot work. */
export function checkDestinationSpec(spec: DestinationSpec): void {
  const { name, kinds, stacks, recipients, caPem } = spec
  if (!NAME.test(name))
    throw refusal(`invalid name ${quote(name)}: use letters, digits, ".", "-" and "_", up to 63`)
  if ([kinds, stacks, recipients].some(({ length }) => length > LIST_LENGTH_MAX))
    throw refusal(`a destination has at most ${LIST_LENGTH_MAX} kinds, stacks and recipients`)
  for (const kind of kinds)
    if (!KINDS.includes(kind)) throw refusal(`invalid kind ${quote(kind)}: use ${KINDS.join(', ')}`)
  for (const stack of stacks)
    if (!STACK.test(stack))
      throw refusal(`invalid stack name ${quote(stack)}: see 'tsswarm stack ls'`)
  if (caPem.length > CA_LENGTH_MAX)
    throw refusal(`the CA has more than ${CA_LENGTH_MAX} characters: give only the server's root`)
  checkLogin(spec)
  const url = parseUrl(spec.url)
  if (spec.type === 'email') checkMail(spec, url)
  else checkWeb(spec, url)
  if (spec.type === 'heartbeat' && (kinds[0] || stacks[0] || spec.failuresOnly || spec.getsLogs))
    throw refusal(
      'a heartbeat carries no messages: leave out --kind, --stack, --failures-only and --logs',
    )
  if (['discord', 'teams', 'telegram'].includes(spec.type) && spec.password !== '')
    throw refusal(`a URL of type ${spec.type} is its own login: leave out --user and --bearer`)
  if (spec.type === 'telegram') checkTelegram(url)
}

function checkTelegram({ pathname, searchParams }: URL): void {
  const isKnown = [...searchParams.keys()].every((name) => TELEGRAM_PARAMETERS.includes(name))
  if (!pathname.endsWith('/sendMessage') || !searchParams.get('chat_id') || !isKnown)
    throw refusal(
      `write the URL like https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT, with no other parameters than ${TELEGRAM_PARAMETERS.join(', ')}`,
    )
}

function parseUrl(text: string): URL {
  const url =
    text.length > TEXT_LENGTH_MAX || /[\s\p{Cc}]/u.test(text) ? undefined : URL.parse(text)
  if (!url?.hostname || url.port === '0')
    throw refusal(
      `the URL is not valid: write it like https://HOST/PATH or smtp://HOST, without spaces, in up to ${TEXT_LENGTH_MAX} characters`,
    )
  if (url.username !== '' || url.password !== '')
    throw refusal('the URL contains a login: use --user or --bearer instead')
  return url
}

function checkLogin({ user, password }: DestinationSpec): void {
  if (user.length + password.length > TEXT_LENGTH_MAX || /\p{Cc}/u.test(user + password))
    throw refusal(`a login has up to ${TEXT_LENGTH_MAX} characters, and no control characters`)
  if (user !== '' && password === '') throw refusal(`user ${quote(user)} needs a password`)
  if (user === '' && !/^[!-~]*$/.test(password))
    throw refusal('a token consists of ASCII characters without spaces: check how it was copied')
}

function checkWeb({ type, sender, recipients, user, caPem }: DestinationSpec, url: URL): void {
  if (url.protocol !== 'https:' && url.protocol !== 'http:')
    throw refusal(
      `a URL of type ${type} begins with https:// or http://: for mail, use --type email`,
    )
  if (sender !== '' || recipients.length > 0)
    throw refusal('only e-mail has a sender and recipients: use --type email')
  if (user.includes(':')) throw refusal('HTTP allows no colon in the name of a user')
  if (caPem !== '' && url.protocol === 'http:') throw refusal('a CA needs a URL with https://')
  if (type === 'ntfy' && !/\/[\w-]{1,64}$/.test(url.pathname))
    throw refusal('the URL has no topic: write it like https://ntfy.sh/TOPIC')
}

function checkMail({ sender, recipients, user, password, caPem }: DestinationSpec, url: URL): void {
  if (!MAIL_SCHEMES.includes(url.protocol) || url.pathname.length > 1 || url.search || url.hash)
    throw refusal(
      'the URL of a mail server is smtp://HOST[:PORT] for STARTTLS, smtps://HOST[:PORT] for TLS, or smtp+insecure://HOST[:PORT]',
    )
  if (sender === '' || recipients.length === 0)
    throw refusal('e-mail needs a sender and a recipient: add --from and --to')
  for (const address of [sender, ...recipients])
    if (!ADDRESS.test(address))
      throw refusal(`invalid address ${quote(address)}: write it like ops@example.com`)
  if (user === '' && password !== '') throw refusal('a mail server takes no token: use --user')
  if (url.protocol === 'smtp+insecure:' && (user !== '' || caPem !== ''))
    throw refusal('a login or a CA needs encryption: use smtp:// or smtps://')
}

function quote(text: string): string {
  return JSON.stringify(text.slice(0, 100))
}
