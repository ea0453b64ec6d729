/** Tests which services `--traefik` publishes. `cli/route/route.test.ts` runs the command. */
import { expect, test } from 'vitest'
import { type Json, textAt } from '../../lib/json/json.ts'
import { markForRoutes } from './traefik-flag.ts'

const RULE = 'traefik.http.routers.a.rule'
const ON = { 'traefik.enable': 'true' }

const web = (labels: Record<string, string>): Json => ({
  Name: 'web',
  Labels: { [RULE]: 'Host(`example.com`)', ...labels },
})
const proxy = (container: Record<string, Json>, Ports: Json = []): Json => ({
  Name: 'proxy',
  TaskTemplate: { ContainerSpec: { Image: 'traefik:v3', ...container } },
  EndpointSpec: { Ports },
})

function mark(spec: Json, services: readonly Json[], current: readonly Json[] = []): string {
  const warnings: string[] = []
  const marked = markForRoutes(spec, { services, current }, (text) => warnings.push(text))
  return `${textAt(marked, 'Labels', 'tsswarm.traefik')}${warnings.join()}`
}

test.each<[string, Json, ...Json[]]>([
  ['exposedByDefault=false', web({})],
  ['one of several', web({ ...ON, 'traefik.constraint-label': 'inner' })],
  ['host admin.internal', web({ ...ON, [RULE]: 'Host(`a.com`) || Host(`admin.internal`)' })],
  ['host admin.', web({ ...ON, [RULE]: 'Host(`admin`)' })],
  ['its constraints', web(ON), proxy({ Args: ['--providers.swarm.constraints=Label(`a`,`b`)'] })],
  ['on 10.0.0.1', web(ON), proxy({ Args: ['--entryPoints.websecure.address=10.0.0.1:443'] })],
  ['on fd00::1', web(ON), proxy({ Env: ['TRAEFIK_ENTRYPOINTS_WEB_ADDRESS=[fd00::1]:80'] })],
  ['on 100.64.0.1', web(ON), proxy({}, [{ PublishedPort: 443, Address: '100.64.0.1' }])],
])('a service that may have been private gets no routes: %s', (reason, spec, ...others) => {
  const said = mark(spec, others)

  expect(said).toMatch(/^warning: service web gets no routes.* label tsswarm.traefik=true$/)
  expect(said).toContain(reason)
})

test('a service that Traefik has served to everybody gets its routes', () => {
  const Args = ['--entrypoints.web.address=:80', '--entrypoints.metrics.address=127.0.0.1:82']

  expect(mark(web(ON), [proxy({ Args }, [{ PublishedPort: 80 }])])).toBe('true')
})

test("the service's own label decides, and routes that exist stay", () => {
  expect(mark(web({ 'tsswarm.traefik': 'true' }), [])).toBe('true')
  expect(mark(web({ ...ON, 'tsswarm.traefik': 'false' }), [])).toBe('false')
  expect(mark(web({}), [], [web({ 'tsswarm.traefik': 'true' })])).toBe('true')
})
