/**
 * Tests `backup create`, `backup verify` and `backup restore` with the real API and the real file.
 * Only the nodes' images and the start of the manager are fakes.
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { createServer } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import {
  digestOf,
  MEDIA_TYPES,
  newIndex,
  newManifest,
} from '../../engine/images/format/manifest.ts'
import type { LocalImages } from '../../engine/runtime/node-stores.ts'
import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import { SwarmError } from '../../lib/errors.ts'
import { systemRandom } from '../../lib/io/random.ts'
import { readTar } from '../../lib/io/tar.ts'
import { parseJson, textAt } from '../../lib/json/json.ts'
import { silentLog } from '../../lib/log.ts'
import { defaultClusterSpec, getRootCa, newCluster } from '../../manager/ca/ca.ts'
import { certificateLife } from '../../manager/ca/certificate-life.ts'
import { findBackupReader } from '../../manager/model/images/unpublished.ts'
import { createBackup } from '../../node/backup/create.ts'
import type { OpenPart } from '../../node/backup/image-blobs.ts'
import { checkBackup, prepareRestore } from '../../node/backup/restore.ts'
import { digestOf as digestOfRoot } from '../../node/io/certificate.ts'
import { newSigner } from '../../node/io/signer.ts'
import type { KeyAndCertificate } from '../../node/io/signing.ts'
import { VERSION } from '../../node/io/version.ts'
import type { RestoredCluster } from '../../node/membership/cluster-creation.ts'
import { emptyToken } from '../../proto/gen/access.ts'
import { emptyImageOrigin, emptyLoadedImage } from '../../proto/gen/objects.ts'
import { emptyExternalCa } from '../../proto/gen/specs.ts'
import { TestBackend } from '../../test/backend.ts'
import { node, secret, service, storeWith } from '../../test/build.ts'
import { type CliOptions, type CliResult, CliSwarm, runCli } from '../../test/cli-world.ts'
import { TokenWorld } from '../../test/token-world.ts'

const PASSWORD = 'correct horse'
const NAME = 'docker.io/library/shop:1'
const layer = toBlob(randomBytes(200_000))
const config = toBlob(Buffer.from('{}'))
const manifest = newManifest({ config, layers: [layer] })
const linux = (architecture: string) => ({ os: 'linux', architecture, variant: '' })
const index = newIndex([
  { ...manifest, platform: linux('amd64') },
  { ...toBlob(Buffer.from('never loaded')), platform: linux('arm64') },
])
const BLOBS = [index, manifest, config, layer]

const signer = newSigner()
const root = await signer.createRoot(Date.now())
const swarm = newCluster(
  { ...root, digest: digestOfRoot(root.certificatePem) },
  defaultClusterSpec,
  systemRandom,
)
const OLD_TOKENS = [swarm.rootCa?.workerToken, swarm.rootCa?.managerToken]
const identity = await certify('localhost')
const loadedImages = [
  {
    ...emptyLoadedImage,
    name: NAME,
    digest: index.digest,
    origin: { ...emptyImageOrigin, built: true },
  },
]
const world = {
  clusters: [swarm],
  tokens: [{ ...emptyToken, id: 'ci', name: 'ci', role: 'deploy' }],
  nodes: [
    node({ id: 'm1', member: { raftId: 1 } }),
    ...['w1', 'w2'].map((id) => node({ id, description: { loadedImages } })),
  ],
  secrets: [secret({ id: 'key', spec: { data: Buffer.from('top secret') } })],
  services: [
    service({ id: 'web', spec: { task: { container: { image: `shop:1@${index.digest}` } } } }),
  ],
}

let cli: CliSwarm
let folder: string
let file: string
let view = storeWith(world).view()
/** The number of bytes of a layer after which a node breaks off. With 0, it does not answer. */
let limits: Record<string, number>
let loaded: { readonly files: readonly string[]; readonly builtNames: unknown }[]
let restored: RestoredCluster | undefined

/** Signs a manager's certificate with the swarm's root, for a new key or for the given request. */
async function certify(nodeId: string, given?: string): Promise<KeyAndCertificate> {
  const { keyPem, csrPem } = await signer.createRequest()
  const life = certificateLife(swarm, Date.now())
  const claims = { nodeId, clusterId: swarm.id, role: 'manager' as const, ...life }
  return { keyPem, certificatePem: await signer.sign(given ?? csrPem, claims, root) }
}

function toBlob(bytes: Uint8Array): typeof manifest {
  return {
    mediaType: MEDIA_TYPES.ociLayer,
    digest: digestOf(bytes),
    sizeBytes: bytes.length,
    bytes,
  }
}

const openPart: OpenPart = async ({ id }, { digest, offset }) => {
  const limit = limits[id] ?? Infinity
  if (limit === 0) throw new SwarmError('unavailable', 'it is down')
  const blob = BLOBS.find((each) => each.digest === (digest || index.digest))
  if (blob === undefined) throw new SwarmError('not-found', 'no such blob')
  async function* read({ bytes }: typeof manifest): AsyncGenerator<Uint8Array, void> {
    yield bytes.subarray(offset, limit)
    if (bytes.length > limit) throw new Error('it broke off')
  }
  return { ...blob, chunks: read(blob) }
}

const load: LocalImages['load'] = async (archive, _signal, options) => {
  const files: string[] = []
  for await (const { entry } of readTar([await buffer(archive)])) files.push(entry.name)
  loaded.push({ files, builtNames: options?.builtNames })
  return []
}

function create(password: Uint8Array): ReturnType<typeof createBackup> {
  const { signal } = new AbortController()
  const cost = { N: 2, r: 1, p: 1 }
  return createBackup(view, {
    password,
    openPart,
    signal,
    cost,
    wallMs: 1,
    identity,
  })
}

beforeAll(async () => {
  const backend = new TestBackend()
  const host = node({ id: 'new' })
  backend.backups = {
    create: (password) => create(password),
    check: (upload, request) => checkBackup(upload, request && host),
    isAnswering: async () => false,
    restore: async (upload) => {
      restored = await prepareRestore(upload, host, { images: { load }, signer, log: silentLog })
      return restored.certificates.claims.nodeId
    },
  }
  cli = await CliSwarm.start(backend)
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-restore-'))
  file = join(folder, 'swarm.backup')
})

beforeEach(() => {
  view = storeWith(world).view()
  limits = {}
  loaded = []
  restored = undefined
  rmSync(file, { force: true })
})

afterAll(async () => {
  await cli.close()
  rmSync(folder, { recursive: true })
})

function run(args: string, options: CliOptions = {}): Promise<CliResult> {
  const words = args.split(' ').map((word) => (word === 'FILE' ? file : word))
  return runCli(cli.host, words, { env: { TSSWARM_BACKUP_PASSWORD: PASSWORD }, ...options })
}

describe('backup create', () => {
  test('asks for the password twice, and refuses one that is short or missing', async () => {
    const type = (answer: string): Promise<CliResult> =>
      run('backup create FILE', { env: {}, answer })

    expect((await type(`${PASSWORD}\nanother one\n`)).err).toContain('the passwords differ')
    expect((await type('short\n')).err).toContain('between 8 and')
    expect((await run('backup create FILE', { env: {} })).err).toContain(
      'set TSSWARM_BACKUP_PASSWORD',
    )
    expect(existsSync(file)).toBe(false)
    expect((await type(`${PASSWORD}\n${PASSWORD}\n`)).code).toBe(0)
    const { out } = await run('backup verify FILE')
    expect(out).toContain('It holds 1 secret,')
    expect(out).toContain(`tsswarm ${toOwnVersion(VERSION)} made it`)
    expect(readFileSync(file).includes('top secret')).toBe(false)
  })

  test('goes on at another node, and keeps the old file if none sends the rest', async () => {
    limits = { w1: 50_000 }
    await run('backup create FILE')
    const before = readFileSync(file)
    expect((await run('backup verify FILE')).code).toBe(0)

    limits = { w1: 50_000, w2: 150_000 }
    expect(await run('backup create FILE')).toMatchObject({
      code: 1,
      err: expect.stringContaining('broke off'),
    })
    expect([readdirSync(folder), readFileSync(file).equals(before)]).toEqual([
      ['swarm.backup'],
      true,
    ])
  })

  test('saves the rest if no node sends an image, and every reader is told', async () => {
    limits = { w1: 0, w2: 0 }

    const created = await run('backup create FILE')
    const verified = await run('backup verify FILE')

    expect([created.code, verified.code]).toEqual([1, 1])
    expect(created.err).toContain(`${NAME} (w1: it is down; w2: it is down)`)
    expect(verified.out).toMatch(
      /^web +waits for image docker.io\/library\/shop:1, which the backup lacks$/m,
    )
  })

  test('may read an unpublished image only on a manager', () => {
    const read = (id: string, digest: string) =>
      findBackupReader(view, id, `shop@${digest}`)?.allowed

    expect([read('m1', index.digest), read('w1', index.digest), read('m1', layer.digest)]).toEqual([
      true,
      undefined,
      undefined,
    ])
  })

  test('is only for an unscoped administrator, and is audited without its password', async () => {
    const tokens = new TokenWorld()
    const path = 'POST /tsswarm/v1/backup/create'
    const scoped = await tokens.asNew({ Role: 'deploy', Stacks: ['shop'] })
    const headers = { 'tsswarm-backup-password': btoa(PASSWORD) }

    expect((await scoped(path)).status).toBe(403)
    await tokens.api.inject({ method: 'POST', url: path.slice('POST '.length), headers })

    expect(tokens.audited.slice(-2)).toMatchObject([
      { Action: path, Result: 'denied' },
      { Action: path, Result: 'ok' },
    ])
    expect(JSON.stringify(tokens.audited)).not.toContain(btoa(PASSWORD))
  })
})

describe('backup restore, and its former spelling', () => {
  test('lists what will start, and restores the secrets, keys and images after a yes', async () => {
    await run('backup create FILE')

    const { code, out } = await run('backup restore FILE --survivor w1', { answer: 'y\n' })

    expect([code, out]).toEqual([
      0,
      expect.stringMatching(/^w1 +survives.*^web +starts$.*\[y\/N\].*Run this on w1/ms),
    ])
    const after = restored?.store.view() ?? storeWith().view()
    expect(Buffer.from(after.secrets.get('key')?.spec?.data ?? []).toString()).toBe('top secret')
    const { workerToken, managerToken, ...keys } = getRootCa(after)
    expect(swarm.rootCa).toMatchObject(keys)
    expect([workerToken, managerToken].filter((each) => OLD_TOKENS.includes(each))).toEqual([])
    expect(out).toMatch(/^ci +is paused, and has the role deploy$.*tsswarm token resume --all/ms)
    expect(restored?.certificates.claims).toMatchObject({ clusterId: swarm.id, role: 'manager' })
    const files = [...BLOBS.map(({ digest }) => `blobs/${digest.replace(':', '/')}`), 'index.json']
    expect(loaded).toEqual([{ files, builtNames: [NAME] }])
  })

  test.each([
    ['backup restore FILE', { answer: '\n' }, 'cancelled, and nothing was changed'],
    ['backup restore FILE', {}, 'add --yes'],
    ['backup restore FILE --json', {}, 'add --yes'],
    ['backup restore FILE --yes --survivor w9', {}, 'name one of m1, w1, w2'],
    ['backup restore /nowhere --yes', {}, '/nowhere cannot be read'],
  ])('"%s" with %j changes nothing', async (args, options, message) => {
    await run('backup create FILE')

    expect((await run(args, options)).err).toContain(message)
    expect([restored, loaded]).toEqual([undefined, []])
  })

  test('gets its certificate from the external authority, if the swarm has no root key', async () => {
    const tls = { key: identity.keyPem, cert: identity.certificatePem, ca: root.certificatePem }
    await using server = createServer({ ...tls, requestCert: true }, async (call, response) => {
      const asked = parseJson(String(await buffer(call)))
      const signed = await certify(
        textAt(asked, 'subject', 'CN'),
        textAt(asked, 'certificate_request'),
      )
      response.end(
        JSON.stringify({ success: true, result: { certificate: signed.certificatePem } }),
      )
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const url = `https://localhost:${Object(server.address()).port}/sign`
    const spec = { ...defaultClusterSpec, externalCas: [{ ...emptyExternalCa, url }] }
    const rootCa = swarm.rootCa && { ...swarm.rootCa, keyPem: '' }
    view = storeWith({ ...world, clusters: [{ ...swarm, spec, rootCa }] }).view()
    await run('backup create FILE')

    const { out } = await run('backup restore FILE --yes')

    expect(out).toContain(`needs the external authority ${url}`)
    expect(restored?.certificates.claims.role).toBe('manager')
  })

  test('gives its reason for a file that is far larger than what the daemon has to read', async () => {
    await run('backup create FILE')
    truncateSync(file, 80 * 2 ** 20)

    const { err } = await run('backup restore FILE', { env: { TSSWARM_BACKUP_PASSWORD: 'wrong' } })

    expect(err).toContain('the password of the backup is wrong')
  })

  test('refuses the state of a newer version', async () => {
    view = storeWith({ ...world, clusters: [{ ...swarm, clusterVersion: 99 }] }).view()
    await run('backup create FILE')

    expect((await run('backup restore FILE --yes')).err).toContain('which is newer than')
  })

  test.each([false, true])(
    'loads no image from a file whose end is faulty (plain images: %s)',
    async (isPlain) => {
      const password = Buffer.from(PASSWORD)
      const made = await create(password)
      const { blobs } = made.catalog
      const good = isPlain
        ? Buffer.concat([await buffer(made.readStart(blobs)), await buffer(made.readBlobs(blobs))])
        : await buffer(made.file)
      const changed = Buffer.concat([
        good.subarray(0, -1),
        Buffer.from([good.readUInt8(good.length - 1) ^ 1]),
      ])
      const faults = {
        truncated: good.subarray(0, -1),
        damaged: changed,
        follows: Buffer.concat([good, password]),
      }

      for (const [word, bytes] of Object.entries(faults)) {
        const upload = { file: Readable.from([bytes]), password, survivors: [] }
        await expect(
          cli.backend.backups.restore(upload, {
            listenAddr: '',
            advertiseAddr: '',
            dataPathAddr: '',
            availability: 'active',
          }),
        ).rejects.toThrow(word)
        writeFileSync(file, bytes)
        expect((await run('backup verify FILE')).err).toContain(word)
      }

      expect(loaded).toEqual([])
    },
  )
})
