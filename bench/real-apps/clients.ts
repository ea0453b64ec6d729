/** Writes to each program of `stack.ts` through its published port, and finds the writes again. */
import { connect } from 'node:net'
import { assert, defined } from '../../lib/assert.ts'

export type Client = {
  readonly name: string
  /** Gives a new installation what the writes need. It may be repeated. */
  readonly prepare: () => Promise<unknown>
  /** Resolves when the program has acknowledged the write. Returns what `openCheck` needs to find it. */
  readonly write: (id: string) => Promise<string>
  /** Returns a function that says whether the program has a write, with all of its content. */
  readonly openCheck: () => Promise<(id: string, receipt: string) => Promise<boolean>>
}

const TIMEOUT_MS = 30_000
const PASSWORD = 'throwaway'

export function newClients(host: string): readonly Client[] {
  return [...newWordPress(host), newRabbitMq(host), newNats(host), newRedis(host), newNext(host)]
}

/** Lets Redis run on without its published port. */
export async function closeRedisPort(host: string): Promise<void> {
  await talk(host, 6_379, 'CONFIG SET port 6380\r\n', /^\+OK/)
}

/** An upload is a file that PHP never syncs. A post is a row in MariaDB. */
function newWordPress(host: string): readonly Client[] {
  const site = `http://${host}:8080`
  const call = async (method: string, fields: Record<string, string>): Promise<string> => {
    const members = Object.entries(fields).map(
      ([name, value]) => `<member><name>${name}</name><value>${value}</value></member>`,
    )
    const params = ['1', 'admin', PASSWORD, `<struct>${members.join('')}</struct>`].map(
      (value) => `<param><value>${value}</value></param>`,
    )
    const body = `<methodCall><methodName>${method}</methodName><params>${params.join('')}</params></methodCall>`
    const answer = await request(`${site}/xmlrpc.php`, { method: 'POST', body })
    assert(answer.includes('<params>'), `WordPress carries out ${method}`)
    return answer
  }
  const form = {
    weblog_title: 'Blog',
    user_name: 'admin',
    admin_password: PASSWORD,
    admin_password2: PASSWORD,
    pw_weak: 'on',
    admin_email: 'admin@example.com',
    blog_public: '0',
  }
  const install = { method: 'POST', body: new URLSearchParams(form) }
  const contentOf = (id: string): string => `${id}\n`.repeat(2_000)
  return [
    {
      name: 'WordPress',
      prepare: () => request(`${site}/wp-admin/install.php?step=2`, install),
      write: async (id) => {
        const bits = `<base64>${btoa(contentOf(id))}</base64>`
        const answer = await call('wp.uploadFile', { name: `${id}.txt`, type: 'text/plain', bits })
        return defined(/\/wp-content\/uploads[^<]*/.exec(answer)?.[0], 'an upload has a path')
      },
      openCheck: async () => async (id, path) => {
        const answer = await fetch(site + path, { signal: AbortSignal.timeout(TIMEOUT_MS) })
        return (await answer.text()) === contentOf(id)
      },
    },
    {
      name: 'MariaDB',
      prepare: async () => undefined,
      write: (id) => call('wp.newPost', { post_title: id, post_status: 'draft' }).then(() => ''),
      openCheck: async () =>
        toSearch(await call('wp.getPosts', { number: '100000', post_status: 'draft' })),
    },
  ]
}

function newRabbitMq(host: string): Client {
  const headers = { authorization: `Basic ${btoa('guest:guest')}` }
  const call = (method: string, path: string, body: object): Promise<string> =>
    request(`http://${host}:15672/api/${path}`, { method, headers, body: JSON.stringify(body) })
  const all = { count: 100_000, ackmode: 'ack_requeue_true', encoding: 'auto' }
  return {
    name: 'RabbitMQ',
    prepare: () => call('PUT', 'queues/%2f/jobs', { durable: true }),
    write: async (payload) => {
      const answer = await call('POST', 'exchanges/%2f/amq.default/publish', {
        properties: { delivery_mode: 2 },
        routing_key: 'jobs',
        payload,
        payload_encoding: 'string',
      })
      assert(answer.includes('"routed":true'), 'the queue takes the message')
      return ''
    },
    openCheck: async () => toSearch(await call('POST', 'queues/%2f/jobs/get', all)),
  }
}

function newNats(host: string): Client {
  const call = (subject: string, text: string): Promise<string> => {
    const inbox = `inbox.${crypto.randomUUID()}`
    const lines = `CONNECT {"verbose":false}\r\nSUB ${inbox} 1\r\nPUB ${subject} ${inbox} ${text.length}\r\n${text}\r\n`
    return talk(host, 4_222, lines, /^MSG .*\r\n(.*)\r\n/m)
  }
  const stream = JSON.stringify({ name: 'jobs', subjects: ['jobs'], storage: 'file' })
  return {
    name: 'NATS',
    prepare: () => call('$JS.API.STREAM.CREATE.jobs', stream),
    write: async (id) =>
      defined(
        /"seq": ?([1-9]\d*)/.exec(await call('jobs', id))?.[1],
        'the stream takes the message',
      ),
    openCheck: async () => async (id, sequence) =>
      (await call('$JS.API.STREAM.MSG.GET.jobs', `{"seq":${sequence}}`)).includes(btoa(id)),
  }
}

function newRedis(host: string): Client {
  return {
    name: 'Redis',
    prepare: async () => undefined,
    write: (id) => talk(host, 6_379, `SET ${id} 1\r\n`, /^\+OK/),
    openCheck: async () =>
      toSearch(await talk(host, 6_379, 'KEYS *\r\nPING\r\n', /^(\*.*)\+PONG/s)),
  }
}

function newNext(host: string): Client {
  const notes = `http://${host}:3000/notes`
  return {
    name: 'Next.js',
    prepare: async () => undefined,
    write: (body) => request(notes, { method: 'POST', body }),
    openCheck: async () => toSearch(await request(notes, {})),
  }
}

function toSearch(text: string): (id: string) => Promise<boolean> {
  return async (id) => text.includes(id)
}

async function request(url: string, init: RequestInit): Promise<string> {
  // A kept connection would lead to the host that has lost power.
  const headers = { ...init.headers, connection: 'close' }
  const answer = await fetch(url, { ...init, headers, signal: AbortSignal.timeout(TIMEOUT_MS) })
  const text = await answer.text()
  if (!answer.ok) throw new Error(`${url} answers with status ${answer.status}`)
  return text
}

/** Sends the lines, and returns the first group of the answer that matches. */
async function talk(host: string, port: number, lines: string, answer: RegExp): Promise<string> {
  const socket = connect({ host, port, signal: AbortSignal.timeout(TIMEOUT_MS) })
  socket.write(lines)
  let text = ''
  for await (const part of socket) {
    text += String(part)
    const found = answer.exec(text)
    if (found !== null) return found[1] ?? ''
    if (/^-[A-Z]+/m.test(text)) break
  }
  throw new Error(`port ${port} answers "${text.slice(-200)}"`)
}
