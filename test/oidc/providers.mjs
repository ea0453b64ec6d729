// Runs two identity providers at ADDRESS, with the certificate in the current folder. Port 9443 has
// the stand-in for GitHub. Port 9444 has a real provider, whose tokens have the claims of GitLab.
import { generateKeyPairSync } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:https'
import Provider from 'oidc-provider'
import { GitHubIssuer } from './github.ts'

const [address] = process.argv.slice(2)
const tls = { cert: readFileSync('issuer.pem', 'utf8'), key: readFileSync('issuer.key', 'utf8') }
const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
const provider = new Provider(`https://${address}:9444`, {
  jwks: { keys: [privateKey.export({ format: 'jwk' })] },
  clients: [
    {
      client_id: 'runner',
      client_secret: 'secret',
      grant_types: ['client_credentials'],
      redirect_uris: [],
      response_types: [],
    },
  ],
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    resourceIndicators: {
      enabled: true,
      getResourceServerInfo: (_context, audience) => ({
        audience,
        scope: '',
        accessTokenFormat: 'jwt',
      }),
    },
  },
  ttl: { ClientCredentials: 3600 },
  extraTokenClaims: (context) => JSON.parse(context.get('job-claims')),
})
await new GitHubIssuer(tls).listen(address, 9443)
createServer(tls, provider.callback()).listen(9444, address)
