/**
 * `tsswarm swarm ca` shows the swarm's root certificate, or rotates it and shows the nodes'
 * progress. The flags and API calls match Docker's.
 */
import { sha256 } from '../../lib/crypto.ts'
import { SwarmError } from '../../lib/errors.ts'
import { flagAt, type Json, listAt, numberAt, objectAt, textAt } from '../../lib/json.ts'
import { type Client, untilInSequence } from '../client.ts'
import type { CommandSpec, Flags, World } from '../command.ts'
import { formatBar } from '../service/task-progress.ts'
import { newDisplay } from '../service/wait.ts'
import { readPem } from '../text/read-text.ts'
import { parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { EXTERNAL_CA_FLAG, readExternalCas } from './external-ca.ts'

const LOOK_MS = 200
/** These flags are valid only together with `--rotate`. */
const ROTATION_FLAGS = ['ca-cert', 'ca-key', 'external-ca', 'cert-expiry', 'detach', 'quiet']

export const caCommand: CommandSpec = {
  name: 'ca',
  summary: 'Show the root certificate that the nodes of the swarm trust, or rotate it',
  args: '',
  flags: [
    {
      flags: '--rotate',
      help: 'Create a new root certificate for all nodes; join tokens change too',
    },
    {
      flags: '--ca-cert <FILE>',
      help: 'The new root, in PEM (default: the managers make one)',
    },
    { flags: '--ca-key <FILE>', help: 'Its private key, in PEM' },
    EXTERNAL_CA_FLAG,
    { flags: '--cert-expiry <DURATION>', help: 'Life of node certificates from now on' },
    { flags: '-d, --detach', help: 'Exit at once instead of waiting for all nodes' },
    { flags: '-q, --quiet', help: 'Show no progress' },
  ],
  examples: [
    'tsswarm swarm ca > root.pem',
    'tsswarm swarm ca --rotate',
    'tsswarm swarm ca --rotate --ca-cert root.pem --ca-key root-key.pem',
  ],
  run: async ({ flags, world, client }) => {
    if (flags.has('rotate')) {
      await rotateRoot(client, flags)
      if (flags.has('detach')) return
      const isQuiet = flags.has('quiet') || flags.has('json')
      if (!(await waitForNodes(world, client, isQuiet)) || flags.has('quiet')) return
    } else
      for (const name of ROTATION_FLAGS)
        if (flags.isGiven(name)) throw usageError(`--${name} goes with --rotate only`)
    const root = textAt(await client.get('/swarm'), 'TLSInfo', 'TrustRoot')
    if (root === '') throw new SwarmError('not-found', 'no CA information available')
    world.print(flags.has('json') ? JSON.stringify({ TrustRoot: root }) : root.trimEnd())
  },
}

async function rotateRoot(client: Client, flags: Flags): Promise<void> {
  const [certificate, key] = ['ca-cert', 'ca-key'].map((name) => {
    const file = flags.text(name)
    return file === undefined ? undefined : readPem(file, `--${name}: file ${file}`)
  })
  const externalCas = readExternalCas(flags)
  if (certificate === undefined && (key !== undefined || externalCas !== undefined))
    throw usageError('--ca-key and --external-ca need --ca-cert, the root that they sign with')
  if (certificate !== undefined && key === undefined && externalCas === undefined)
    throw usageError('--ca-cert needs --ca-key or --external-ca to sign certificates')
  const expiry = flags.text('cert-expiry')
  await untilInSequence(async () => {
    const swarm = await client.get('/swarm')
    const spec = objectAt(swarm, 'Spec')
    const before = objectAt(spec, 'CAConfig')
    const CAConfig = {
      ...before,
      ...(expiry === undefined ? {} : { NodeCertExpiry: parseDuration(expiry, 'cert-expiry') }),
      ...(certificate === undefined
        ? { SigningCACert: '', ForceRotate: numberAt(before, 'ForceRotate') + 1 }
        : { SigningCACert: certificate, SigningCAKey: key ?? '' }),
      ...(externalCas === undefined ? {} : { ExternalCAs: externalCas }),
    }
    await client.post('/swarm/update', {
      query: { version: String(numberAt(swarm, 'Version', 'Index')) },
      body: { ...spec, CAConfig },
    })
  })
}

/**
 * Waits until every node has a certificate issued by the new root CA. Returns false if the user
 * interrupts the wait.
 */
async function waitForNodes(world: World, client: Client, isQuiet: boolean): Promise<boolean> {
  const interrupted = new AbortController()
  const release = world.onInterrupt(() => interrupted.abort())
  const show = isQuiet ? () => undefined : newDisplay(world)
  try {
    while (!interrupted.signal.aborted) {
      const [swarm, nodes] = await Promise.all([client.get('/swarm'), client.get('/nodes')])
      const progress = progressOf(swarm, listAt(nodes))
      show(progress.lines)
      if (progress.isDone) return true
      await world.sleep(LOOK_MS, interrupted.signal)
    }
    world.print(
      'The rotation goes on in the background, and ends when every node has been there:\n' +
        "see 'tsswarm node ls' for those that are down.",
    )
    return false
  } finally {
    release()
  }
}

function progressOf(
  swarm: Json,
  nodes: readonly Json[],
): { readonly lines: ReadonlyMap<string, string>; readonly isDone: boolean } {
  const wanted = (name: string): string => textAt(swarm, 'TLSInfo', name)
  const count = (...names: readonly string[]): number =>
    nodes.filter((node) =>
      names.every((name) => textAt(node, 'Description', 'TLSInfo', name) === wanted(name)),
    ).length
  const certified = count('CertIssuerSubject', 'CertIssuerPublicKey')
  const trusting = count('TrustRoot')
  const digest = Buffer.from(sha256(Buffer.from(wanted('TrustRoot')))).toString('hex')
  const lineOf = (what: string, done: number): string =>
    `${what}: ${done} out of ${nodes.length} nodes ${formatBar(done / nodes.length)}`
  return {
    lines: new Map([
      ['root', `desired root digest: sha256:${digest}`],
      ['certified', lineOf('rotated TLS certificates', certified)],
      ['trusting', lineOf('rotated CA certificates', trusting)],
    ]),
    isDone:
      !flagAt(swarm, 'RootRotationInProgress') && Math.min(certified, trusting) === nodes.length,
  }
}
