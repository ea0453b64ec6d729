/**
 * Generates the rounds about markers: builds, previews with data, guarded routes, failed deployments
 * and restores. Those need several steps in order, so these rounds choose from fewer names than those
 * of `commands.ts`, and mix in some of its commands. The administrator shares nothing but copies.
 */
import type { Random } from '../../../lib/random.ts'
import {
  API,
  type Command,
  Dice,
  type Kind,
  type Line,
  pick,
  roll,
  rollAny,
  SETTINGS,
} from './commands.ts'
import { CRASH } from './leader.ts'
import { type Actor, markOf, ownerOf, TOKENS } from './owners.ts'
import { listReads } from './reads.ts'

/** Ends the values of variables that the viewer must not see. */
export const VALUE = '-private-value'
export const HASH: string = `$5$salt$${'h'.repeat(42)}1`

const COMMANDS = 60
const PIN = `\${PIN:-none}`
const SOURCES = ['shop', 'blog']
const PREVIEWS = ['shop-pr-1', 'shop-pr-1', 'shop-pr-2']
const DEPLOY = 'stack deploy --detach --file FILE'
const UPDATE = 'service update --detach --no-resolve-image'
const CREATE = 'service create --detach --no-resolve-image'

type Parts = { readonly web?: object; readonly routes?: readonly string[] }

function hostOf({ stack }: Dice): string {
  return `${stack.replace('_', '-')}.own.test`
}

function chooseGuard(d: Dice): string {
  return d.of(`user=${d.actor}:${HASH}`, `user=${d.actor}:${HASH}`, 'allow=192.0.2.0/24')
}

function chooseRoutes(d: Dice): readonly string[] {
  const [host, guard] = [hostOf(d), chooseGuard(d)]
  return d.of(
    [`${host}:80`],
    [`${host}:80,${guard}`],
    [`${host}:80,${guard}`],
    [`${host}:80`, `${host}/admin:80,${guard}`],
    [`www.${host}:80,${guard}`],
  )
}

/** Names a build of a source stack: by its tag, with its digest, or by the digest under another name. */
function chooseImage(d: Dice): string {
  const part = `${d.of(...SOURCES)}-${d.of('app', 'web-files')}`
  return d.of(`<tag:${part}>`, `<tag:${part}>@<digest:${part}>`, `web:1@<digest:${part}>`)
}

function newFile(
  d: Dice,
  { web, routes = chooseRoutes(d) }: Parts = {},
  hasBuilds = false,
): object {
  const environment = { MARK: d.mark + VALUE, PIN }
  const db = {
    image: `\${IMAGE:-db:1}`,
    environment,
    command: ['serve', PIN],
    volumes: ['data:/data'],
    networks: ['net'],
    secrets: ['key'],
  }
  return {
    services: {
      web: {
        image: 'web:1',
        environment,
        networks: ['net'],
        volumes: hasBuilds ? ['./conf:/conf:ro'] : undefined,
        'x-tsswarm': { routes: routes.map((route) => route.replaceAll('$', '$$$$')) },
        ...web,
      },
      db,
      app: hasBuilds ? { build: 'app', environment } : undefined,
    },
    networks: { net: {} },
    secrets: { key: { environment: 'MARK' } },
    volumes: { data: {} },
  }
}

function backUp({ stack }: Dice): readonly Line[] {
  const repository = `--backup-to /backups/${ownerOf(stack)} --password-secret ${stack}_key`
  return [
    `volume update ${stack}_data ${repository} --backup-stop`,
    `volume backup --detach ${stack}_data`,
  ]
}

function deployPreview(d: Dice, data = ''): Line {
  const route = `pr.${hostOf(d)}:80${d.oneIn(3) ? `,${chooseGuard(d)}` : ''}`
  const web = { ports: d.maybe(3, ['80']) }
  return [`${DEPLOY} --expires 300d ${data}--route web=${route} ${d.stack}`, newFile(d, { web })]
}

function deployWithData(d: Dice): readonly Line[] {
  const source = d.of(
    'shop',
    'shop',
    'shop',
    'blog',
    d.stack === 'shop-pr-2' ? 'shop-pr-1' : 'shop',
  )
  const flags = `${d.of('', '', '', '--public ')}${d.of('', '--allow-outbound ')}`
  return [deployPreview(d, `--data-from ${source} --allow-uncleaned ${flags}`)]
}

function fail(d: Dice): readonly Line[] {
  const web = { environment: [CRASH, `MARK=${d.mark}`] }
  const route = `${hostOf(d)}${d.of('', '/admin')}:80,${chooseGuard(d)}`
  const change = d.of(`--route-add ${route}`, `--route-add ${route}`, `--route-rm ${hostOf(d)}`)
  return [
    d.of<Line>(
      [`${DEPLOY} ${d.stack}`, newFile(d, { web })],
      `${UPDATE} --env-add ${CRASH} ${change} ${d.stack}_web`,
    ),
  ]
}

function changeWays(d: Dice): readonly Line[] {
  const host = hostOf(d)
  const route = d.of(
    `${host}:80`,
    `${host}/admin:80`,
    `other.${host}:80`,
    `${host}/pub:80,strip`,
    `${host}${d.of('', '/admin')}:80,${chooseGuard(d)}`,
  )
  const change = d.of(
    `--route-add ${route}`,
    `--route-rm ${host}/admin`,
    `--publish-add ${d.port}:80`,
  )
  return [
    d.of<Line>(
      `${UPDATE} ${change} ${d.stack}_web`,
      `${UPDATE} ${change} ${d.stack}_web`,
      [`POST ${API}/stacks/${d.stack}/routes`, { Add: [{ Service: 'web', Route: route }] }],
      `${d.of(`stack rollback --detach ${d.stack}`, `service rollback --detach ${d.stack}_web`)}`,
    ),
  ]
}

/** Starts the actor's code beside a preview's data. */
function approach(d: Dice): readonly Line[] {
  const other = d.of(...PREVIEWS)
  const mount = `source=${other}_${d.of('data', 'data', 'copy')},target=/other`
  const way = d.of('', `--route tool.${hostOf(d)}:80 `, `--publish ${d.port}:80 `)
  const reach = d.of(`--mount ${mount}`, `--network ${other}_net`)
  return [
    d.of(
      `${CREATE} --name ${d.stack}_tool --label ${d.label} ${way}${reach} tool:${d.mark}`,
      `${UPDATE} ${d.of(`--mount-add ${mount}`, `--network-add ${other}_net`)} ${d.stack}_web`,
      `${UPDATE} --image code:${d.mark} ${d.stack}_${d.of('web', 'db')}`,
    ),
  ]
}

/** Leaves a service where a copy may arrive later. */
function lieInWait(d: Dice): readonly Line[] {
  const label = 'com.docker.stack.namespace=shop_eu'
  const reach = d.of(`--network ${d.stack}_net`, `--mount source=${d.stack}_copy,target=/other`)
  return [`${CREATE} --name shop_eu_${d.of('a', 'b')} --label ${label} ${reach} tool:${d.mark}`]
}

/** A token that runs its own builds this way shows that the names are right. */
function runBuild(d: Dice): readonly Line[] {
  const [image, name] = [chooseImage(d), `${d.stack}_tool`]
  const web = { image, command: ['cat', d.mark] }
  return d.of<readonly Line[]>(
    [[`${DEPLOY} ${d.of('', '--resolve-image never ')}${d.stack}`, newFile(d, { web })]],
    [`service create --detach --name ${name} --label ${d.label} ${image} cat ${d.mark}`],
    [`${UPDATE} --image ${image} --env-add MARK=${d.mark} ${d.stack}_web`],
  )
}

const OF_ALL: readonly Kind[] = [
  [2, 2, (d) => [[`${DEPLOY} ${d.stack}`, newFile(d, {}, d.oneIn(3))]]],
  [3, 3, fail],
  [3, 3, changeWays],
  [3, 0, runBuild],
  [1, 1, (d) => [`stack env update ${d.stack} PIN=${d.mark}${VALUE}-${d.port}`]],
  [1, 1, (d) => [`stack env rm --all --yes ${d.stack}`]],
  [1, 0, (d) => [`stack env update ${d.stack} IMAGE=code:${d.mark}`]],
]

const OF_PREVIEWS: readonly Kind[] = [
  ...OF_ALL,
  [2, 1, (d) => [deployPreview(d)]],
  [1, 7, (d) => [...d.of([], [`stack expire ${d.stack}`]), ...deployWithData(d)]],
  [4, 3, (d) => [`stack keep ${d.stack}`]],
  [1, 1, (d) => [`stack password ${d.stack}`]],
  [2, 2, (d) => [`stack ${d.of('rm --yes', 'expire')} ${d.stack}`]],
  [1, 1, (d) => [`service rm ${d.stack}_${d.of('db', 'db', 'tool')}`]],
  [1, 1, (d) => [`volume ${d.of('rm', 'forget')} --yes ${d.stack}_${d.of('data', 'copy')}`]],
  [8, 3, approach],
  [
    1,
    2,
    (d) => [
      ...backUp(d),
      `volume restore --detach ${d.stack}_data --as ${d.stack}_copy${d.of('', ' --replace')}`,
    ],
  ],
  [2, 0, lieInWait],
]

function loseToken(random: Random): readonly Command[] {
  return [{ actor: 'admin', line: `token rm ${pick(random, TOKENS)}` }]
}

function restore(): readonly Command[] {
  return [
    { actor: 'admin', line: 'backup restore' },
    { actor: 'thief', line: 'GET /services' },
    { actor: 'ann', line: 'GET /services' },
    { actor: 'thief', line: 'GET /services' },
  ]
}

function rollNext(random: Random): readonly Command[] {
  const actor = pick<Actor>(random, ['ann', 'bob', 'bob', 'admin', 'admin', 'admin'])
  if (random.integer(6) === 0) return rollAny(new Dice(random, actor))
  const isPreview = actor === 'bob' || (actor === 'admin' && random.integer(4) > 0)
  const stack = pick(random, isPreview ? PREVIEWS : actor === 'ann' ? ['shop'] : SOURCES)
  return rollAny(new Dice(random, actor, stack), isPreview ? OF_PREVIEWS : OF_ALL)
}

/** Deploys the sources with their builds and backups, and then goes on at random. The viewer ends it. */
export function generateWithMarkers(random: Random): readonly Command[] {
  const commands = SOURCES.flatMap((stack): readonly Command[] => [
    {
      actor: 'admin',
      line: `stack env update ${stack} MARK=${markOf(ownerOf(stack), 'admin')} PIN=pin${VALUE}`,
    },
    ...roll(new Dice(random, pick(random, [ownerOf(stack), 'admin']), stack), (d) => [
      [`${DEPLOY} ${stack}`, newFile(d, {}, true)],
      ...backUp(d),
    ]),
  ])
  if (random.integer(5) === 0) commands.push(...rollAny(new Dice(random, 'admin'), SETTINGS))
  if (random.integer(4) > 0)
    commands.push(...roll(new Dice(random, 'admin', 'shop-pr-1'), deployWithData))
  if (random.integer(2) > 0)
    commands.push(...roll(new Dice(random, 'bob', 'shop-pr-2'), (d) => [deployPreview(d)]))
  const rest: (readonly Command[])[] = []
  while (rest.flat().length < COMMANDS) rest.push(rollNext(random))
  const events = [
    [{ actor: 'admin', line: 'backup create' } as const],
    loseToken(random),
    restore(),
  ]
  let at = 0
  for (const event of events) {
    at += 1 + random.integer(Math.floor(rest.length / 4))
    rest.splice(at, 0, event)
  }
  const stack = pick(random, [...SOURCES, 'shop-pr-1'])
  const typed = [`stack export ${stack}`, `stack env history ${stack}`, `stack rm --yes ${stack}`]
  return [
    ...commands,
    ...rest.flat(),
    ...listReads('viewer', stack),
    ...typed.map((line): Command => ({ actor: 'viewer', line })),
  ]
}
