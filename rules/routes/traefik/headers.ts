/** Translates Traefik's middleware `headers` into the options of a route. */
import type { Part } from './labels.ts'

/** The header and the value that each switch stands for. */
const SWITCHES = {
  framedeny: 'x-frame-options:DENY',
  contenttypenosniff: 'x-content-type-options:nosniff',
  browserxssfilter: 'x-xss-protection:1; mode=block',
}

/** The header that gets the value of each option. These override the switches. */
const VALUES = {
  customframeoptionsvalue: 'x-frame-options',
  custombrowserxssvalue: 'x-xss-protection',
  contentsecuritypolicy: 'content-security-policy',
  contentsecuritypolicyreportonly: 'content-security-policy-report-only',
  referrerpolicy: 'referrer-policy',
  featurepolicy: 'feature-policy',
  permissionspolicy: 'permissions-policy',
}

/** Returns the options. Of two options for one header, the later one counts. */
export function translateHeaders(part: Part): readonly string[] {
  const switched = Object.entries(SWITCHES)
    .filter(([option]) => part.readBoolean(`headers.${option}`))
    .map(([, header]) => header)
  const valued = Object.entries(VALUES).flatMap(([option, name]) => {
    const value = part.read(`headers.${option}`) ?? ''
    if (value.includes('$NONCE'))
      throw part.refusal(
        `headers.${option}`,
        'routes make no nonce: let the service set the header',
      )
    return value === '' ? [] : [`${name}:${value}`]
  })
  const responses = [...readHsts(part), ...switched, ...valued, ...readCustom(part, 'response')]
  return [
    ...(part.readBoolean('headers.sslredirect') ? ['http=redirect'] : []),
    ...readCustom(part, 'request').map((header) => `request-header=${header}`),
    ...responses.map((header) => `response-header=${header}`),
  ]
}

function readHsts(part: Part): readonly string[] {
  // These options make Traefik send the header in more cases. A route always sends it.
  part.readBoolean('headers.forcestsheader')
  part.read('headers.sslproxyheaders.x-forwarded-proto')
  const seconds = part.readNumber('headers.stsseconds') ?? 0
  const subdomains = part.readBoolean('headers.stsincludesubdomains') ? '; includeSubDomains' : ''
  const preload = part.readBoolean('headers.stspreload') ? '; preload' : ''
  return seconds > 0 ? [`strict-transport-security:max-age=${seconds}${subdomains}${preload}`] : []
}

function readCustom(part: Part, side: 'request' | 'response'): readonly string[] {
  const prefix = `headers.custom${side}headers.`
  return part.listOptions(prefix).map((option) => {
    if (option.includes(':')) throw part.refusal(option, "remove the colon from the header's name")
    return `${option.slice(prefix.length)}:${part.read(option)}`
  })
}
