/**
 * Deploys broken versions of a site, with real routers and a real nginx.
 * Each case has a stack of its own, and all run at once. No site has visitors, so only the swarm's
 * own probes show its errors. The last tests compare the seven ways to deploy.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  imageFile,
  listLibraries,
} from '../../deploy/quickstart/image.ts'
import { asJson, asList, type Cluster, IMAGE, openCluster } from './cluster.ts'
import { openWays, type Report, type Ways } from './deployment-ways.ts'

const SLOW = { timeout: 180_000, interval: 1_000 }
const TEST_MS = 400_000
/** A task has five minutes to listen. */
const SILENT = { timeout: 600_000, interval: 2_000 }
/** The hash of the password "b". */
const HASH = '$1$tsswarm$Au08Gjl0vlZr.acujBgPM.'
const NGINX = '/usr/sbin/nginx'
const NGINX_CONFIG = `daemon off; user root; pid /nginx.pid; error_log stderr; events {}
http {
  access_log off;
  ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path /${name};`).join(' ')}
  server { listen 80; location / { proxy_pass http://app; } }
}`
/** Its health check asks for a file, so it passes while the page fails. */
const APP = `echo "version $$VERSION starts"
[ $$VERSION = crashing ] && exit 1
[ $$VERSION = silent ] && exec sleep 1d
mkdir -p /site/cgi-bin && cd /site && echo ok >health && cat >cgi-bin/index.cgi <<'END'
#!/bin/sh
[ $$VERSION = failing ] && printf 'Status: 500 Failed\\r\\n'
printf 'Content-Type: text/plain\\r\\n\\r\\n%s' $$VERSION
END
chmod +x cgi-bin/index.cgi
[ $$VERSION = dying ] || exec httpd -f -p 80
httpd -p 80; sleep 20; exit 1`

type Site = { readonly name: string; readonly isChecked: boolean; readonly isProxied: boolean }

const REASONS = {
  crashing: /service \w+_app .*non-zero exit \(1\)/,
  dying: /service \w+_app has crashed after \d+ s/,
  failing: /route \S+ fails: GET \/ got the status 500/,
}
const CASES = Object.entries(REASONS).flatMap(([version, reason]) =>
  [false, true].flatMap((isChecked) =>
    [false, true].map((isProxied) => {
      const name = `${version}${isChecked ? 'checked' : ''}${isProxied ? 'proxied' : ''}`
      return { name, isChecked, isProxied, version, reason }
    }),
  ),
)
const GOOD: Site = { name: 'good', isChecked: false, isProxied: true }
const DETACHED: Site = { name: 'detached', isChecked: false, isProxied: false }
const WAY_REASONS = {
  dying: /service \S+_app has crashed after \d+ s: .*non-zero exit \(1\)/,
  silent: /service \S+_app could not be updated: .*did not listen on TCP port 80/,
  failing: REASONS.failing,
}

type Outcome = {
  readonly way: string
  readonly report: Report | undefined
  /** It has neither the site's name nor a time. */
  readonly reason: string
  readonly page: string
}

let cluster: Cluster
let ways: Ways
let silent: Promise<readonly Outcome[]>

function deploy({ name, isChecked, isProxied }: Site, VERSION: string, ...flags: string[]) {
  const check = { test: 'wget -qO- 127.0.0.1/health', interval: '3s', start_period: '1m' }
  const app = {
    image: IMAGE,
    command: ['sh', '-c', APP],
    environment: { VERSION },
    stop_grace_period: '1s',
    healthcheck: isChecked ? check : undefined,
  }
  const nginx = isProxied ? { image: 'nginx:1', depends_on: ['app'] } : undefined
  const file = join(cluster.state.place.folder, `${name}.yaml`)
  writeFileSync(file, JSON.stringify({ services: { app, nginx } }))
  // The password shows that a probe needs none.
  const route = `${isProxied ? 'nginx' : 'app'}=${name}.test:80,http=only,user=a:${HASH}`
  const usual = ['--resolve-image', 'never', '--route', route, '--file', file]
  return tsswarm(cluster.host(1), ['stack', 'deploy', ...usual, ...flags, name])
}

function visit({ name }: Pick<Site, 'name'>): Promise<string> {
  const headers = { host: `${name}.test` }
  const options = { host: cluster.host(1).address, headers, auth: 'a:b', agent: false }
  return new Promise((resolve, reject) =>
    get(options, (reply) => resolve(text(reply))).on('error', reject),
  )
}

async function readVerification({ name }: Site, revision: number): Promise<unknown> {
  const history = await cluster.call(cluster.host(1), 'GET', `/tsswarm/v1/stacks/${name}/history`)
  return asJson(asList(history).find(({ Revision }) => Revision === revision))['Verification']
}

/** Deploys a good version and then this one in each way. Returns when each rollback has passed. */
function deployEachWay(version: keyof typeof WAY_REASONS): Promise<readonly Outcome[]> {
  return Promise.all(
    Object.entries(ways.ways).map(async ([way, { kind, deploy, create = deploy }]) => {
      const name = `${way}-${version}`
      const untilVerdict = (wanted: object): Promise<Readonly<Record<string, unknown>>> =>
        vi.waitFor(async () => {
          const verdicts = await cluster.listVerdicts(
            cluster.host(1),
            kind,
            kind === 'stacks' ? name : `${name}_app`,
          )
          expect(verdicts, name).toContainEqual(expect.objectContaining(wanted))
          return asJson(verdicts.find(({ State }) => State === 'failed'))
        }, SILENT)
      const created = await create(name, 'old')
      expect(created?.hasFailed, created?.text).not.toBe(true)
      await untilVerdict({ State: 'passed' })

      const report = await deploy(name, version)

      const Rollback = expect.objectContaining({ State: 'passed' })
      const { Reason } = await untilVerdict({ State: 'failed', Rollback })
      const reason = String(Reason)
        .replaceAll(name, 'site')
        .replace(/after \d+ s/, 'after 20 s')
      return { way, report, reason, page: await visit({ name }) }
    }),
  )
}

function writeNginxImage(path: string): void {
  const files = [
    ...[NGINX, ...listLibraries(NGINX)].map((file) =>
      imageFile(file.slice(1), readFileSync(file), 0o755),
    ),
    imageFile('etc/passwd', 'root:x:0:0::/root:/bin/sh\n'),
    imageFile('etc/group', 'root:x:0:\n'),
    imageFile('nginx.conf', NGINX_CONFIG),
  ]
  const config = { Cmd: [NGINX, '-c', '/nginx.conf'], Env: ['PATH=/bin'] }
  const image = buildImage({ name: 'nginx:1', layers: [busyboxLayer(), files], config })
  writeFileSync(path, formatDockerArchive(image))
}

beforeAll(async () => {
  cluster = await openCluster(31, { hosts: 1, managers: 1 })
  const archive = join(cluster.state.place.folder, 'nginx.tar')
  writeNginxImage(archive)
  await mustTsswarm(cluster.host(1), 'image', 'load', '--input', archive)
  ways = await openWays(cluster, APP.replaceAll('$$', '$'), ['old', ...Object.keys(WAY_REASONS)])
  // These deployments only wait, so the other tests run meanwhile.
  silent = deployEachWay('silent')
  silent.catch(() => undefined)
  const sites = [...CASES, GOOD, DETACHED]
  const results = await Promise.all(sites.map((site) => deploy(site, 'old', '--detach')))
  for (const { exitCode, stderr } of results) expect(exitCode, stderr).toBe(0)
  for (const site of sites)
    await vi.waitFor(
      async () => expect(await readVerification(site, 1)).toMatchObject({ State: 'passed' }),
      SLOW,
    )
}, TEST_MS)

afterAll(() => {
  ways?.close()
  cluster?.close()
})

test(
  'a version that crashes at once, after 20 s, or answers only 500 fails the command, and the old one serves',
  async () => {
    const good = deploy(GOOD, 'new')
    await deploy(DETACHED, 'failing', '--detach')
    await Promise.all(
      CASES.map(async ({ version, reason, ...site }) => {
        const { exitCode, stdout, stderr } = await deploy(site, version)

        const said = `${site.name}\n${stdout}${stderr}`
        expect.soft(exitCode, said).toBe(1)
        expect.soft(stderr, said).toMatch(reason)
        expect.soft(stderr, said).toContain(`${site.name}_app | version ${version} starts`)
        expect.soft(stderr, said).toContain('revision 1 was restored')
        expect.soft(await visit(site), said).toBe('old')
      }),
    )

    expect(await good).toMatchObject({ exitCode: 0, stdout: expect.stringMatching(/: verified/) })
    expect(await visit(GOOD)).toBe('new')
  },
  TEST_MS,
)

test(
  'the managers roll back without the command, and doctor and the audit log say so',
  async () => {
    await expect
      .poll(() => readVerification(DETACHED, 2), SLOW)
      .toMatchObject({ State: 'failed', RestoredRevision: 1 })
    await expect.poll(() => visit(DETACHED), SLOW).toBe('old')

    expect(JSON.stringify(await tsswarm(cluster.host(1), ['doctor']))).toContain(
      'the deployment of stack detached has failed, and was rolled back to revision 1',
    )
    expect(await mustTsswarm(cluster.host(1), 'audit')).toMatch(/roll back stack +detached/)
  },
  TEST_MS,
)

test.concurrent.for(['dying', 'failing', 'silent'] as const)(
  'the version "%s" gets the same verdict in each of the seven ways, and the old one serves',
  { timeout: 2 * SILENT.timeout },
  async (version, { expect }) => {
    const outcomes = await (version === 'silent' ? silent : deployEachWay(version))

    const reason = WAY_REASONS[version]
    expect(outcomes).toHaveLength(7)
    expect([...new Set(outcomes.map((each) => each.reason))]).toEqual([
      expect.stringMatching(reason),
    ])
    for (const { way, report, page } of outcomes) {
      expect.soft(page, way).toBe('old')
      if (report !== undefined)
        expect.soft(report, way).toEqual({ hasFailed: true, text: expect.stringMatching(reason) })
    }
  },
)
