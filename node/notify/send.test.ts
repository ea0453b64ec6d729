/** Sends notices to real HTTP and SMTP servers on the loopback address. */
import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders, type RequestListener } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import { connect, createServer as createTcpServer, type Server } from 'node:net'
import { text } from 'node:stream/consumers'
import { SMTPServer } from 'smtp-server'
import { afterEach, describe, expect, test, vi } from 'vitest'
import {
  type DestinationSpec,
  emptyDestinationSpec,
  emptyNotice,
  type Notice,
} from '../../proto/gen/notify.ts'
import { TestAuthority } from '../../test/client-certificate.ts'
import { sendNotice } from './send.ts'

const NOTICE: Notice = {
  ...emptyNotice,
  id: 'id1',
  key: 'problem/x',
  title: 'größe <!channel> @here',
  text: 'Cause: a & ```b```',
  stack: 'shop',
  wallMs: Date.UTC(2026, 0, 2),
}
const authority = await TestAuthority.create()
const certificate = await authority.issue('CN=server')
const servers: Server[] = []

afterEach(() => {
  for (const server of servers.splice(0)) server.close()
  vi.unstubAllEnvs()
})

async function listen(server: Server): Promise<string> {
  servers.push(server)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = server.address()
  return `127.0.0.1:${typeof address === 'object' && address?.port}`
}

function send(spec: Partial<DestinationSpec>, timeoutMs?: number, notice = NOTICE) {
  return sendNotice(
    { ...emptyDestinationSpec, ...spec },
    notice,
    { id: 'swarm1', name: 'prod' },
    timeoutMs,
  )
}

describe('HTTP', () => {
  async function serve(status = 200, answer = 'ok', headers = {}, isTls = false) {
    const requests: { url: string; headers: IncomingHttpHeaders; body: string }[] = []
    const handle: RequestListener = async (request, response) => {
      requests.push({ url: request.url ?? '', headers: request.headers, body: await text(request) })
      response.writeHead(status, headers).end(answer)
    }
    const host = await listen(isTls ? createTlsServer(certificate, handle) : createServer(handle))
    const server = `http${isTls ? 's' : ''}://${host}`
    return { server, url: `${server}/secret_path`, requests }
  }

  test.each([false, true])("with getsLogs %s, a program's output leaves", async (getsLogs) => {
    const { url, requests } = await serve()
    const failed = 'the command before the backup exited with code 1'
    const title = `${failed}: OUTPUT`
    const text = `Cause: unhealthy container: OUTPUT\nBy: ada\n${title}\nError: OUTPUT\nFix: retry`

    await send({ url, getsLogs }, undefined, { ...NOTICE, title, text })

    expect(JSON.parse(requests[0]?.body ?? '')).toMatchObject(
      getsLogs
        ? { Title: title, Text: text }
        : { Title: failed, Text: `Cause: unhealthy container\nBy: ada\n${failed}\nFix: retry` },
    )
  })

  test('a webhook gets JSON, the login and a key against repeats', async () => {
    const { url, requests } = await serve(204, '')
    expect(await send({ url, user: 'u', password: 'p' })).toMatchObject({ error: '' })
    expect(requests[0]?.headers).toMatchObject({
      authorization: `Basic ${btoa('u:p')}`,
      'idempotency-key': 'id1',
      'content-type': 'application/json',
    })
    expect(JSON.parse(requests[0]?.body ?? '')).toEqual({
      ID: 'id1',
      Key: 'problem/x',
      Kind: 'problem',
      Status: 'failed',
      Title: NOTICE.title,
      Text: NOTICE.text,
      Stack: 'shop',
      SwarmID: 'swarm1',
      SwarmName: 'prod',
      Time: '2026-01-02T00:00:00.000Z',
    })
  })

  test('Slack gets a text that can mention nobody', async () => {
    const { url, requests } = await serve()
    await send({ type: 'slack', url })
    expect(JSON.parse(requests[0]?.body ?? '').text).toBe(
      ":red_circle: [prod] größe &lt;!channel&gt; @ here\n```\nCause: a &amp; '''b'''\n```",
    )
  })

  test("ntfy gets the title and the token, and the user's own priority", async () => {
    const { url, requests } = await serve()
    await send({ type: 'ntfy', url: `${url}?priority=5`, password: 'tk_1' })
    expect(requests).toMatchObject([
      { body: NOTICE.text, headers: { authorization: 'Bearer tk_1' } },
    ])
    expect(Object.fromEntries(new URL(requests[0]?.url ?? '', url).searchParams)).toEqual({
      priority: '5',
      title: `[prod] ${NOTICE.title}`,
      tags: 'red_circle',
    })
  })

  test.each([
    [429, 'rate_limited', { 'retry-after': '30' }, '429 Too Many Requests: rate_limited', 30_000],
    [429, '{"code":42901,"error":"limit reached"}', {}, '429 Too Many Requests: limit reached', 0],
    [503, '<h1>no</h1>', { 'retry-after': 'soon' }, '503 Service Unavailable', 0],
    [404, '{"error":"no /secret_path"}', {}, '404 Not Found: no /…: check the URL', 0],
    [302, '', { location: '/other' }, '302 Found: use the URL to which it redirects', 0],
    [413, '', {}, '413 Payload Too Large', 0],
  ])(
    'status %i with %j gives an error without the path',
    async (status, body, headers, error, ms) => {
      const { url, server, requests } = await serve(status, body, headers)
      expect(await send({ url })).toEqual({
        error: `${server}: ${error}`,
        isRefused: status === 413,
        retryAfterMs: ms,
      })
      expect(requests).toHaveLength(1)
    },
  )

  const HOSTILE = {
    ...NOTICE,
    title: '[a](http://b) <@1> @everyone',
    text: '| ``` 😀 @all\n| {{{DATE(2020-01-01T00:00:00Z)}} **b**',
  }

  test('Discord gets no markup and no mentions, at the version that counts in seconds', async () => {
    const { server, requests } = await serve()
    await send(
      { type: 'discord', url: `${server}/api/webhooks/1/a?thread_id=2` },
      undefined,
      HOSTILE,
    )
    expect(requests[0]?.url).toBe('/api/v10/webhooks/1/a?thread_id=2&wait=true')
    expect(JSON.parse(requests[0]?.body ?? '')).toEqual({
      content: String.raw`🔴 \[prod\] \[a\](http\://b) \<\@1\> \@everyone`,
      embeds: [{ description: `\`\`\`\n${HOSTILE.text.replace('```', "'''")}\n\`\`\`` }],
      allowed_mentions: { parse: [] },
    })
  })

  test('Teams gets a card of plain text runs, within 28 kB', async () => {
    const { url, requests } = await serve(202, '')
    await send({ type: 'teams', url }, undefined, HOSTILE)
    await send({ type: 'teams', url }, undefined, { ...NOTICE, text: '€\n'.repeat(1_500) })
    const texts = [
      `🔴 [prod] ${HOSTILE.title}`,
      '| ``` 😀 @all',
      expect.stringMatching(/^\| \{ \{ \{D/),
    ]
    const body = texts.map((text) => ({
      type: 'RichTextBlock',
      inlines: [{ type: 'TextRun', text }],
    }))
    const contentType = 'application/vnd.microsoft.card.adaptive'
    expect(JSON.parse(requests[0]?.body ?? '')).toMatchObject({
      type: 'message',
      attachments: [{ contentType, content: { type: 'AdaptiveCard', body } }],
    })
    expect(Buffer.byteLength(requests[1]?.body ?? '')).toBeLessThan(28_000)
  })

  test('Telegram gets the chat, and the whole text as one block', async () => {
    const { server, requests } = await serve()
    await send(
      { type: 'telegram', url: `${server}/bot1:a/sendMessage?chat_id=-5` },
      undefined,
      HOSTILE,
    )
    const head = '🔴 [prod] [a](http://b) <@ 1> @ everyone\n'
    expect(requests[0]?.url).toBe('/bot1:a/sendMessage')
    expect(JSON.parse(requests[0]?.body ?? '')).toEqual({
      chat_id: '-5',
      text: head + HOSTILE.text,
      entities: [{ type: 'pre', offset: head.length, length: HOSTILE.text.length }],
      link_preview_options: { is_disabled: true },
    })
  })

  test('ntfy gets at most 4,096 bytes', async () => {
    const { url, requests } = await serve()
    await send({ type: 'ntfy', url }, undefined, { ...NOTICE, text: '€'.repeat(3_000) })
    expect(Buffer.byteLength(requests[0]?.body ?? '')).toBeLessThanOrEqual(4_096)
  })

  test.each([
    ['discord', 429, '{"message": "Slow down.", "retry_after": 0.25}', /Slow down.$/, false, 250],
    [
      'discord',
      404,
      '{"message": "Unknown Webhook", "code": 10015}',
      /Webhook: check the URL/,
      false,
      0,
    ],
    ['discord', 400, '{"message": "Invalid Form Body", "code": 50035}', /Form Body$/, true, 0],
    [
      'telegram',
      429,
      '{"description":"wait","parameters":{"retry_after":34}}',
      /wait$/,
      false,
      34_000,
    ],
    ['telegram', 400, '{"description":"Bad Request: chat not found"}', /check chat_id/, false, 0],
    ['telegram', 400, '{"description":"Bad Request: message is too long"}', /long$/, true, 0],
    ['teams', 400, '{"error":{"code":"WorkflowTriggerIsNotEnabled"}}', /Enabled: turn/, false, 0],
    ['heartbeat', 200, 'OK', /^$/, false, 0],
    ['heartbeat', 200, '{"ok":true}', /^$/, false, 0],
    ['heartbeat', 200, 'OK (not found)', /ignored the heartbeat: not found$/, false, 0],
    ['heartbeat', 200, '{"ok":false,"msg":"not active"}', /heartbeat: not active$/, false, 0],
  ] as const)(
    '%s answers %i with %s',
    async (type, status, body, error, isRefused, retryAfterMs) => {
      const { url, requests } = await serve(status, body)
      const result = await send({ type, url })
      expect(result).toEqual({ error: expect.stringMatching(error), isRefused, retryAfterMs })
      expect(requests[0]?.body === '').toBe(type === 'heartbeat')
    },
  )

  test('a certificate must come from a trusted CA', async () => {
    const { url, requests } = await serve(200, '', {}, true)
    expect((await send({ url })).error).toMatch(/certificate.*--ca$/)
    expect(await send({ url, caPem: authority.cert })).toMatchObject({ error: '' })
    expect(requests).toHaveLength(1)
  })
})

describe('a proxy', () => {
  /** Loopback addresses skip the proxy. This one does not, and also means the local host. */
  const HOST = '0.0.0.0'

  async function sendThrough(proxy: Server, url: string, timeoutMs?: number) {
    const address = `http://user:hunter2@${await listen(proxy)}`
    for (const name of ['HTTP_PROXY', 'HTTPS_PROXY']) vi.stubEnv(name, address)
    vi.stubEnv('NO_PROXY', 'other.example')
    return send({ url, caPem: authority.cert }, timeoutMs)
  }

  test('gets a plain request with its login', async () => {
    const seen: unknown[] = []
    const proxy = createServer(({ url, headers }, response) => {
      seen.push(url, headers['proxy-authorization'])
      response.end()
    })
    const url = `http://${HOST}:${(await listen(createServer())).split(':')[1]}/a`
    expect(await sendThrough(proxy, url)).toMatchObject({ error: '' })
    expect(seen).toEqual([url, `Basic ${btoa('user:hunter2')}`])
  })

  test.each([
    ['200 OK', /^$/],
    ['407 Log in', /via http:\/\/127[^@]*407 Log in$/],
    ['', /no answer/],
  ])('that answers %j to a tunnel is left without a connection', async (answer, error) => {
    const own = await authority.issue('CN=server', HOST)
    const target = await listen(createTlsServer(own, (_, response) => response.end()))
    const port = Number(target.split(':')[1])
    const closed = Promise.withResolvers()
    const proxy = createTcpServer((socket) => {
      socket.on('error', () => undefined).on('close', closed.resolve)
      socket.once('data', () => {
        if (answer !== '') socket.write(`HTTP/1.1 ${answer}\r\n\r\n`)
        if (answer === '200 OK') socket.pipe(connect(port, '127.0.0.1')).pipe(socket)
      })
    })
    const result = await sendThrough(proxy, `https://${HOST}:${port}/a`, answer ? undefined : 1_000)
    expect(result.error).toMatch(error)
    await closed.promise
  })
})

describe('e-mail', () => {
  const MAIL = {
    type: 'email',
    sender: 'swarm@example.com',
    recipients: ['a@example.com', 'b@example.com'],
    caPem: authority.cert,
    user: 'u',
    password: 'right',
  } as const

  async function serve(options: ConstructorParameters<typeof SMTPServer>[0] = {}, code = 0) {
    const mails: { data: string; isSecure: boolean; count: number }[] = []
    const logins: unknown[] = []
    const smtp = new SMTPServer({
      ...certificate,
      disableReverseLookup: true,
      onAuth: ({ username, password }, _session, done) => {
        logins.push(username)
        done(password === 'right' ? undefined : new Error(`bad ${password}`), { user: username })
      },
      onData: async (stream, { secure, envelope }, done) => {
        mails.push({ data: await text(stream), isSecure: secure, count: envelope.rcptTo.length })
        done(code ? Object.assign(new Error('not this one'), { responseCode: code }) : undefined)
      },
      ...options,
    })
    smtp.on('error', () => undefined)
    return { host: await listen(smtp.server), mails, logins }
  }

  test.each(['smtp', 'smtps'])(
    '%s encrypts, logs in and names the message by its ID',
    async (scheme) => {
      const { host, mails, logins } = await serve({ secure: scheme === 'smtps' })
      const url = `${scheme}://${host}`
      expect((await send({ ...MAIL, url, caPem: '' })).error).toMatch(/certificate/)
      expect(await send({ ...MAIL, url })).toMatchObject({ error: '' })
      expect([mails, logins]).toMatchObject([[{ isSecure: true, count: 2 }], ['u']])
      expect(mails[0]?.data).toMatch(/^Message-ID: <id1@example.com>/m)
      expect(mails[0]?.data).toContain(NOTICE.text)
      expect(mails[0]?.data).toMatch(/^Subject: .*prod/m)
    },
  )

  test('the greeting names a domain', async () => {
    const greetings: string[] = []
    const { host } = await serve({
      onMailFrom: (_address, { hostNameAppearsAs }, done) => {
        greetings.push(hostNameAppearsAs)
        done()
      },
    })
    await send({ ...MAIL, url: `smtp://${host}` })
    expect(greetings).toEqual([expect.stringMatching(/^[\w-]+\./)])
  })

  test('a server without STARTTLS gets no password, and mail only on request', async () => {
    const open = { disabledCommands: ['STARTTLS'], allowInsecureAuth: true, authOptional: true }
    const { host, mails, logins } = await serve(open)
    expect((await send({ ...MAIL, url: `smtp://${host}` })).error).toMatch(/STARTTLS/)
    await send({ ...MAIL, url: `smtp+insecure://${host}`, user: '', password: '', caPem: '' })
    expect([mails, logins]).toMatchObject([[{ isSecure: false }], []])
  })

  test.each([
    ['wrong-password', 0, /535 bad …$/, false],
    ['right', 451, /451 not this one/, false],
    ['right', 552, /552 not this one/, true],
  ])('password %s and code %i give %s', async (password, code, error, isRefused) => {
    const { host } = await serve({}, code)
    const result = await send({ ...MAIL, url: `smtp://${host}`, password })
    expect(result).toMatchObject({ error: expect.stringMatching(error), isRefused })
  })
})

test.each(['http', 'smtp', 'smtps'])('a silent %s server is given up', async (scheme) => {
  const closed = Promise.withResolvers()
  const host = await listen(
    createTcpServer((socket) => socket.resume().on('close', closed.resolve)),
  )
  const type = scheme === 'http' ? 'webhook' : 'email'
  const mail = { sender: 'a@example.com', recipients: ['b@example.com'] }
  const { error } = await send({ type, url: `${scheme}://${host}`, ...mail }, 300)
  expect(error).toBe(`${scheme}://${host}: no answer within 0.3 s`)
  await closed.promise
})
