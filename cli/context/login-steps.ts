/**
 * Writes the commands with which the holder of a new token logs in (docs/access.md). The token
 * contains the fingerprint of the API's authority, so a `tcp://` address needs no certificate file.
 */
import { isCode } from '../../lib/errors.ts'
import { textAt } from '../../lib/json/json.ts'
import { isLocalHost } from '../../rules/routes/route.ts'
import type { Invocation } from '../command.ts'

type NewToken = {
  readonly name: string
  readonly secret: string
  /** Where the swarm accepts tokens. Empty if nowhere. */
  readonly address: string
  readonly deployedStack: string | undefined
}

const CA_FILE = '"$HOME/.tsswarm-ca.pem"'

export async function listLoginSteps(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  { name, secret, address, deployedStack }: NewToken,
): Promise<readonly string[]> {
  // A script that captures the token must not find it in its log.
  const isShown = world.terminal !== undefined
  const replaced = [...(address === '' ? ['HOST'] : []), ...(isShown ? [] : ['TOKEN'])]
  const hint = replaced.length === 0 ? '' : ` (replace ${replaced.join(' and ')})`
  return [
    'The token is shown only once.',
    ...(address === '' ? await listOpeningSteps(client) : []),
    `To log in, ${name} installs the tsswarm command and runs${hint}:`,
    '',
    ...(await listTrustSteps(client, address)),
    `export TSSWARM_HOST=${address.includes('[') ? `'${address}'` : address || 'https://HOST'}`,
    `export TSSWARM_TOKEN=${isShown ? secret : 'TOKEN'}`,
    'tsswarm token whoami',
    ...(deployedStack === undefined
      ? []
      : [
          '',
          'Then, in the folder of the Compose file:',
          '',
          `tsswarm stack deploy ${deployedStack}`,
        ]),
  ]
}

async function listOpeningSteps(client: Invocation['client']): Promise<readonly string[]> {
  const own = textAt(await client.get('/info'), 'Swarm', 'NodeAddr')
  return [
    'The swarm does not accept tokens over the network yet. Point a public DNS name at it, and run:',
    '',
    'tsswarm route update --api-host HOST',
    '',
    'Without such a name, put this setting into /etc/tsswarm/daemon.json on this manager, run',
    `"systemctl restart tsswarm", and use tcp://${own.includes(':') ? `[${own}]` : own}:2376 as TSSWARM_HOST below:`,
    '',
    '"api": ["unix:///run/tsswarm/docker.sock", "tcp://0.0.0.0:2376"]',
    '',
  ]
}

/** No public authority signs a name under `.test` or `.internal`, so the swarm's own one does. */
async function listTrustSteps(
  client: Invocation['client'],
  address: string,
): Promise<readonly string[]> {
  if (!address.startsWith('https://') || !isLocalHost(new URL(address).hostname)) return []
  const ca = await client.ask('GET /routing/ca', {}).catch((error: unknown) => {
    if (!isCode(error, 'not-found')) throw error
  })
  const pem =
    ca?.Certificate.trimEnd() ?? '(the output of "tsswarm cert ca", which is not ready yet)'
  return [
    `cat >${CA_FILE} <<'END'`,
    ...pem.split('\n'),
    'END',
    `export NODE_EXTRA_CA_CERTS=${CA_FILE}`,
  ]
}
