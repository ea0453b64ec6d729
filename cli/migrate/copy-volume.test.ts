/** Tests how the copy of a volume fails. Scripted daemons play both nodes. */
import { expect, onTestFinished, test } from 'vitest'
import { messageOf } from '../../lib/errors.ts'
import { encodeTar } from '../../lib/io/tar.ts'
import { TAR_TYPES } from '../../lib/io/tar-header.ts'
import { ScriptedDaemon, type Told } from '../../test/cli-world.ts'
import { Client } from '../client.ts'
import { Connector } from '../client-connector.ts'
import { parseEndpoint } from '../client-endpoint.ts'
import { copyVolume } from './copy-volume.ts'

const READ = 'GET /containers/tsswarm-migrate-volume/archive?path=/volume'
const WRITE = READ.replace('GET', 'PUT')
const REMOVALS = [
  'DELETE /containers/tsswarm-migrate-volume?force=1',
  'DELETE /images/tsswarm-migrate-volume',
]
const FIFO = '6'

type Script = Readonly<Record<string, Told>>

function archiveOf(...files: readonly (readonly [name: string, type?: string])[]): Buffer {
  const entries = [['', TAR_TYPES.folder], ...files].map(([name, type = TAR_TYPES.file]) => ({
    header: { name: `volume/${name}`, type },
    data: Buffer.alloc(type === TAR_TYPES.file ? 100_000 : 0),
  }))
  return Buffer.from(encodeTar(entries))
}

/** Returns the warnings and the error of a copy, after which both nodes must be tidy. */
async function copy(source: Script, target: Script): Promise<string> {
  const said: string[] = []
  const warn = (line: string): void => void said.push(line)
  const world = { env: {}, warn, write: warn, columns: undefined, nowMs: () => 0 }
  const start = async (script: Script): Promise<readonly [ScriptedDaemon, Client]> => {
    const usual = (call: string): Told => (call === READ ? { body: archiveOf() } : {})
    const daemon = await ScriptedDaemon.start(({ call }) => script[call] ?? usual(call))
    onTestFinished(() => daemon.close())
    const endpoints = [parseEndpoint(daemon.host, 'test')]
    return [
      daemon,
      new Client(new Connector({ endpoints, tls: undefined, token: undefined }, world)),
    ]
  }
  const [[old, from], [next, client]] = [await start(source), await start(target)]
  const run = { world, client, docker: { at: () => from }, signal: new AbortController().signal }
  const volume = { name: 'data', labels: {}, fromId: 'a', toId: 'b' }
  await copyVolume(run, volume, () => undefined).catch((error) => said.push(messageOf(error)))
  for (const { calls } of [old, next]) {
    const changes = calls.filter((call) => !call.startsWith('GET'))
    if (changes.length > 0) expect(changes.slice(-2)).toEqual(REMOVALS)
  }
  return said.join('\n')
}

const FILES = { [READ]: { body: archiveOf(['a'], ['b'], ['c']) } }
const WRITER = [{ Names: ['/cron'], Mounts: [{ Name: 'data', RW: true }] }]

test.each<readonly [string, Script, Script]>([
  ['the pipe or device ./p of data is left out', { [READ]: { body: archiveOf(['p', FIFO]) } }, {}],
  ['is not UTF-8', { [READ]: { body: archiveOf(['a'], ['\uFFFD']) } }, {}],
  ['is damaged', { [READ]: { body: archiveOf(['a'], ['b'], ['c']).subarray(0, 250_000) } }, {}],
  ['no space left', FILES, { [WRITE]: { status: 500, body: { message: 'no space left' } } }],
  ['the new volume data is not empty', FILES, FILES],
  [
    'no such volume',
    { 'GET /volumes/data': { status: 404, body: { message: 'no such volume' } } },
    {},
  ],
  ['the container cron writes to volume data', { 'GET /containers/json': { body: WRITER } }, {}],
])('a copy says: %s', async (text, source, target) => {
  expect(await copy(source, target)).toContain(text)
})
