/**
 * Finds the volume plugins that this host's services offer on Unix sockets, and speaks Docker's
 * protocol to them. `plugin-volumes.ts` mounts their volumes.
 */
import { existsSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { MINUTE_MS } from '../../lib/clock.ts'
import { messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import type { Json, JsonObject } from '../../lib/json/json.ts'
import { parseJson, textAt, textsAt } from '../../lib/json/json.ts'
import { DRIVER_NAME } from '../../rules/volume-options.ts'
import { readDocument } from '../files/document.ts'

const SOCKETS = '/run/docker/plugins'
const SPECS = ['/etc/docker/plugins', '/usr/lib/docker/plugins']
const PLUGINS_MAX = 16
const GREETING_MS = 4_000
/** A cloud takes this long to attach a disk. */
const CALL_MS = 2 * MINUTE_MS
const MEDIA_TYPE = 'application/vnd.docker.plugins.v1.2+json'

/** Returns the names of the volume plugins that answer now. */
export async function listPlugins(): Promise<readonly string[]> {
  const entries = await Promise.all(
    [SOCKETS, ...SPECS].map((folder) => readdir(folder).catch(() => [])),
  )
  const names = new Set(entries.flat().map((entry) => entry.replace(/\.(?:sock|spec|json)$/, '')))
  const found = [...names]
    .filter((name) => name !== 'local' && DRIVER_NAME.test(name))
    .map((name) =>
      greetPlugin(name).then(
        () => [name],
        () => [],
      ),
    )
  return (await Promise.all(found)).flat().sort().slice(0, PLUGINS_MAX)
}

/** Throws unless the plugin answers soon. */
export async function greetPlugin(driver: string): Promise<void> {
  const reply = await call(driver, 'Plugin.Activate', {}, GREETING_MS)
  if (!textsAt(reply, 'Implements').includes('VolumeDriver'))
    throw refusal(`plugin "${driver}" is no volume driver`)
}

/** Throws SwarmError `failed-precondition` if the plugin itself refuses. */
export function callPlugin(
  driver: string,
  verb: 'Get' | 'Create' | 'Mount' | 'Unmount' | 'Remove',
  body: JsonObject,
): Promise<Json> {
  return call(driver, `VolumeDriver.${verb}`, body, CALL_MS)
}

async function call(
  driver: string,
  method: string,
  body: JsonObject,
  timeoutMs: number,
): Promise<Json> {
  const options = {
    socketPath: await getSocket(driver),
    method: 'POST',
    path: `/${method}`,
    headers: { accept: MEDIA_TYPE, 'content-type': MEDIA_TYPE },
    agent: false,
    signal: AbortSignal.timeout(timeoutMs),
  }
  const { status, reply } = await new Promise<IncomingMessage>((resolve, reject) => {
    request(options, resolve).on('error', reject).end(JSON.stringify(body))
  })
    .then(async (answer) => ({
      status: answer.statusCode,
      reply: parseJson(Buffer.from(await readDocument(answer, "the plugin's reply")).toString()),
    }))
    .catch((cause: unknown) => {
      const reason = options.signal.aborted
        ? `no reply in ${timeoutMs / 1_000} s`
        : messageOf(cause)
      const message = `volume plugin "${driver}" does not answer (${reason}): restart its service`
      throw new SwarmError('unavailable', message, { cause, retriable: true })
    })
  const error = textAt(reply, 'Err') || (status === 200 ? '' : `status ${status}`)
  if (error === '') return reply
  throw new SwarmError(
    'failed-precondition',
    `volume plugin "${driver}" refuses ${method}: ${error.slice(0, 500)}`,
    { retriable: method === 'VolumeDriver.Mount' },
  )
}

async function getSocket(driver: string): Promise<string> {
  const list = (folder: string, ending: string): readonly string[] =>
    [folder, join(folder, driver)].map((each) => join(each, driver + ending)).filter(existsSync)
  const [socket] = list(SOCKETS, '.sock')
  if (socket !== undefined) return socket
  for (const path of SPECS.flatMap((folder) => [
    ...list(folder, '.spec'),
    ...list(folder, '.json'),
  ])) {
    const text = (await readFile(path, 'utf8')).trim()
    const address = textAt(parseJson(text), 'Addr') || text
    if (address.startsWith('unix://')) return address.slice('unix://'.length)
  }
  throw new SwarmError(
    'not-found',
    `volume plugin "${driver}" not found: start the service that provides ${SOCKETS}/${driver}.sock`,
    { retriable: true },
  )
}
