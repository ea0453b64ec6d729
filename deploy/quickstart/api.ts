/**
 * Sends one-off requests to a daemon's HTTP API socket, for the quickstart, end-to-end tests and
 * benchmarks. It returns the status and JSON body, and the caller decides which statuses are
 * failures.
 */
import { type Agent, request } from 'node:http'

export type ApiResponse = { readonly status: number; readonly body: unknown }

export type ApiRequest = {
  readonly socket: string
  readonly method?: 'GET' | 'POST' | 'DELETE' | undefined
  readonly path: string
  /** The request body. A string is sent as is, and anything else is sent as JSON. */
  readonly body?: unknown
  readonly timeoutMs?: number | undefined
  readonly agent?: Agent | undefined
}

const TIMEOUT_MS = 30_000

/**
 * Sends the request and returns the response. Rejects if the daemon is unreachable or the request
 * times out.
 */
export function callApi(options: ApiRequest): Promise<ApiResponse> {
  const { socket, method = 'GET', path, body, timeoutMs = TIMEOUT_MS, agent } = options
  const text =
    body === undefined ? undefined : typeof body === 'string' ? body : JSON.stringify(body)
  return new Promise((resolve, reject) => {
    const call = request(
      {
        socketPath: socket,
        method,
        path,
        agent,
        signal: AbortSignal.timeout(timeoutMs),
        headers:
          text === undefined
            ? {}
            : { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) },
      },
      (response) => {
        const chunks: Buffer[] = []
        response.on('data', (chunk: Buffer) => chunks.push(chunk))
        response.on('error', reject)
        response.on('end', () =>
          resolve({
            status: response.statusCode ?? 0,
            body: parseJson(Buffer.concat(chunks).toString()),
          }),
        )
      },
    )
    call.on('error', reject)
    call.end(text)
  })
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return text
  }
}
