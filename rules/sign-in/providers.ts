/**
 * Says how the usual OpenID Connect providers differ. `api/people/provider.ts` asks each one in its own
 * way, and `manager/model/access/people.ts` believes only what it vouches for. `docs/sign-in.md` has the
 * same rows.
 *
 * A provider is recognised by the URL of its issuer. All others get the last row, which must therefore
 * be safe at each of them. The comment above a fact names its source: a site, or a file in a repository.
 */

export type SignInProvider = {
  readonly name: string
  /** How the guide writes the issuer. */
  readonly example: string
  /** It matches the host and the path of the issuer. */
  readonly pattern: RegExp
  /** A scope is asked for only if the provider also lists it. */
  readonly scopes: readonly string[]
  readonly parameters: Readonly<Record<string, string>>
  /**
   * What `email_verified` is worth. `managed` means that the installation's administrator controls the
   * accounts. With `lasting`, anybody can register, and stays verified after losing the mailbox. With
   * `hosted`, that holds for the accounts without the claim `hd`.
   */
  readonly email: 'managed' | 'hosted' | 'lasting' | 'off-by-default' | 'absent'
  /** `public` means that anybody can create a group at the top level. */
  readonly groups: 'managed' | 'public' | 'absent'
  /** How groups arrive, in the words of the guide. */
  readonly groupsNote: string
  /** A renewal keeps the refresh token, or gives a new one. With `newest`, a sign-in ends the others. */
  readonly refresh: 'kept' | 'rotated' | 'newest'
  /** Whether the revocation of a refresh token is known to spare the person's other ones. */
  readonly isRevocationSafe: boolean
}

export const USUAL_SCOPES: readonly string[] = ['email', 'profile', 'groups', 'offline_access']
/** What a client may leave out of its request. `consent` stands for `prompt=consent`. */
export const OMISSIBLE: readonly string[] = ['consent', ...USUAL_SCOPES]
export const LOST_MAILBOX = 'an address there stays verified after its owner has lost the mailbox'

const DEX: SignInProvider = {
  name: 'Dex',
  example: 'any other URL',
  pattern: /^/,
  // dexidp/website, content/docs/configuration/custom-scopes-claims-clients
  scopes: USUAL_SCOPES,
  email: 'managed',
  groups: 'managed',
  groupsNote: 'from its connector',
  // Dex needs neither. Others give a refresh token only after a consent (OpenID Connect Core, 11),
  // or with Google's parameter. A provider must ignore a parameter that it does not know.
  parameters: { prompt: 'consent', access_type: 'offline' },
  // dexidp/dex, server/tokens/refresh_store.go
  refresh: 'newest',
  // A provider may end all related tokens too (RFC 7009, 2.1).
  isRevocationSafe: false,
}

export const PROVIDERS: readonly SignInProvider[] = [
  {
    name: 'Google',
    // developers.google.com/identity/sign-in/web/backend-auth
    example: '`accounts.google.com`',
    pattern: /^accounts\.google\.com\//,
    email: 'hosted',
    // developers.google.com/identity/openid-connect/openid-connect. It refuses other usual scopes.
    scopes: ['email', 'profile'],
    groups: 'absent',
    groupsNote: 'none',
    // developers.google.com/identity/protocols/oauth2/web-server. A refresh token comes only with a
    // consent. A revocation ends the person's tokens for all clients of the project.
    parameters: { prompt: 'consent', access_type: 'offline' },
    refresh: 'kept',
    isRevocationSafe: false,
  },
  {
    name: 'Microsoft Entra',
    // MicrosoftDocs/entra-docs, docs/identity-platform/id-token-claims-reference
    example: '`login.microsoftonline.com/TENANT/v2.0`',
    pattern:
      /^(?:login\.microsoftonline\.(?:com|us)|login\.partner\.microsoftonline\.cn|sts\.windows\.net|[\w-]+\.ciamlogin\.com)\//,
    scopes: ['email', 'profile', 'offline_access'],
    email: 'absent',
    groups: 'managed',
    groupsNote: 'object IDs, at most 200',
    // docs/identity/enterprise-apps/application-sign-in-unexpected-user-consent-prompt. A forced
    // consent blocks all users who may not consent, even if an administrator has done so for them.
    parameters: {},
    // docs/identity-platform/refresh-tokens. The revocations there end all of a person's tokens.
    refresh: 'rotated',
    isRevocationSafe: false,
  },
  {
    name: 'Keycloak',
    example: '`HOST/realms/REALM`',
    pattern: /\/realms\/[^/]+$/,
    // keycloak/keycloak, docs/documentation/server_admin/topics/sessions/offline.adoc. Without offline
    // access, a refresh token ends with the idle session. That scope needs a role, and no consent.
    scopes: USUAL_SCOPES,
    parameters: {},
    refresh: 'rotated',
    email: 'managed',
    // services/src/main/java/org/keycloak/protocol/oidc/mappers/GroupMembershipMapper.java
    groups: 'managed',
    groupsNote: 'from a mapper, as `/ops`',
    // services/src/main/java/org/keycloak/protocol/oidc/endpoints/TokenRevocationEndpoint.java. It ends
    // the client's session, which several sign-ins can share.
    isRevocationSafe: false,
  },
  {
    name: 'authentik',
    example: '`HOST/application/o/SLUG/`',
    pattern: /\/application\/o\/[^/]+\/$/,
    // goauthentik/authentik, blueprints/system/providers-oauth2.yaml. The scope `profile` has the groups.
    scopes: USUAL_SCOPES,
    email: 'off-by-default',
    groups: 'managed',
    groupsNote: 'names',
    // authentik/providers/oauth2/views/authorize.py ties offline access to a consent.
    parameters: { prompt: 'consent' },
    // authentik/providers/oauth2/views/token.py and token_revoke.py
    refresh: 'rotated',
    isRevocationSafe: true,
  },
  {
    name: 'GitLab',
    example: '`gitlab.com`',
    pattern: /^gitlab\.com\//,
    // gitlabhq/gitlabhq, doc/integration/openid_connect_provider.md. Only the user info has `groups`.
    // Anybody can register at this installation, and confirms an address only once.
    scopes: ['email', 'profile'],
    email: 'lasting',
    groups: 'public',
    groupsNote: 'paths, as `acme/ops`',
    // doc/api/oauth2.md. Each sign-in gets a refresh token, and the scope `offline_access` is refused.
    parameters: {},
    refresh: 'rotated',
    isRevocationSafe: true,
  },
  {
    name: 'Okta',
    // okta/okta-developer-docs, docs/reference/api/oidc. The ID token may lack the groups and
    // `email_verified`, which the user info has. Only some of its servers know the scope `groups`.
    example: '`ORG.okta.com`',
    pattern: /^[\w-]+\.(?:okta|oktapreview|okta-emea)\.com\//,
    scopes: USUAL_SCOPES,
    email: 'managed',
    groups: 'managed',
    groupsNote: "from the client's filter",
    // docs/guides/refresh-tokens
    parameters: {},
    refresh: 'kept',
    // docs/guides/revoke-tokens
    isRevocationSafe: true,
  },
  DEX,
]

/** Returns the row for this issuer. */
export function getProvider(issuer: string): SignInProvider {
  const { hostname = '', pathname = '' } = URL.parse(issuer) ?? {}
  return PROVIDERS.find(({ pattern }) => pattern.test(hostname + pathname)) ?? DEX
}

/** Returns whether Google itself runs this mailbox for a private person. */
export function isGmail(address: string): boolean {
  return /@(?:gmail|googlemail)\.com$/i.test(address)
}

/** Says why a rule that is allowed may not do what its author expects. */
export function findRuleWarning(
  issuer: string,
  claims: readonly { readonly name: string; readonly values: readonly string[] }[],
): string | undefined {
  const { name, email } = getProvider(issuer)
  const addresses = claims.flatMap((claim) => (claim.name === 'email' ? claim.values : []))
  if (email === 'off-by-default' && addresses.length > 0)
    return `${name} verifies no address by default, so this rule may admit nobody: use --trust-group`
  const singles = addresses.filter((address) => !address.startsWith('*'))
  if (claims.some((claim) => ['hd', 'sub', 'groups'].includes(claim.name))) return undefined
  if (email === 'hosted' && !singles.every(isGmail))
    return `${name} has private accounts, and ${LOST_MAILBOX}: add --trust-claim hd=DOMAIN for a company's accounts, or use --trust-claim sub=SUBJECT`
  if (email === 'lasting' && singles.length > 0)
    return `anybody can register at ${name}, and ${LOST_MAILBOX}: use --trust-group`
  return undefined
}
