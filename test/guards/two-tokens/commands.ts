/**
 * Generates the commands of the test with two tokens. The names come from small pools, so that they
 * collide. A token names the things of others now and then. The administrator never does, and shares
 * nothing but hosts. So whatever else crosses between two scopes is a fault.
 */
import { newSeededRandom, type Random } from '../../../lib/random.ts'
import { type Actor, ALL_STACKS, markOf, ownerOf, STACKS, TOKENS } from './owners.ts'

export type Command = {
  readonly actor: Actor
  /** The words after `tsswarm`, or a request such as `POST /networks/prune`. */
  readonly line: string
  /** The body of a request, or the contents of the file for which the word `FILE` stands. */
  readonly input?: unknown
  /** Whether a person whom the token trusts sends the command. */
  readonly isByPerson?: boolean
}

export const HOSTS: readonly string[] = [
  'shop.test',
  'www.shop.test',
  'one.cust.test',
  'two.other.test',
  'acme.tenants.test',
]
export const PATHS: readonly string[] = ['', '/api', '/API', '/api/v1']
/** The one folder of the host that the administrator mounts on purpose. */
export const ADMIN_FOLDER = '/srv/admin'
/** The path of the login that the administrator sets up for everybody. */
export const OFFERED_PATH = '/offered'
const WILDCARDS = ['*', '*.shop.test', '*.tenants.test']
const CERTIFICATES = ['one.cust.test two.other.test *.tenants.test', 'shop.test *.shop.test']
export const API = '/tsswarm/v1'

export function pick<T>(random: Random, items: readonly T[]): T {
  const at = random.integer(items.length)
  for (const item of items.slice(at, at + 1)) return item
  throw new Error('there is nothing to pick')
}

/** Makes the random choices for one command, or for a few that belong together. */
export class Dice {
  readonly actor: Actor
  readonly stack: string
  readonly mark: string
  readonly #random: Random
  readonly #isPlain: boolean

  /** With a given stack, nothing rare is chosen. */
  constructor(random: Random, actor: Actor, stack?: string) {
    this.#random = random
    this.#isPlain = stack !== undefined
    this.actor = actor
    const isAnywhere = actor === 'admin' || this.oneIn(7)
    this.stack = stack ?? this.of(...(isAnywhere ? ['shop', ...ALL_STACKS] : STACKS[actor]))
    this.mark = markOf(actor === 'admin' ? ownerOf(this.stack) : actor, actor)
  }

  of<T>(...items: readonly T[]): T {
    return pick(this.#random, items)
  }

  oneIn(count: number): boolean {
    return this.#random.integer(count) === 0 && !(this.#isPlain && count > 3)
  }

  maybe<T>(count: number, value: T): T | undefined {
    return this.oneIn(count) ? value : undefined
  }

  /** Returns a name in the stack, or for a token sometimes one in another stack. */
  name(...keys: readonly string[]): string {
    if (this.actor === 'admin' || !this.oneIn(4)) return `${this.stack}_${this.of(...keys)}`
    const stack = this.of(...ALL_STACKS)
    return `${this.oneIn(8) ? stack.toUpperCase() : stack}_${this.of(...keys)}`
  }

  get service(): string {
    return this.name('web', 'web', 'db')
  }

  get volume(): string {
    return this.name('data', 'data', 'data', 'copy')
  }

  get host(): string {
    return this.of(...HOSTS, ...HOSTS, ...WILDCARDS, `${this.stack.replace('_', '-')}.own.test`)
  }

  get route(): string {
    const options = this.of(
      '',
      '',
      '',
      '',
      ',match=prefix',
      ',http=only',
      ',deny=192.0.2.1',
      ',scheme=tls',
    )
    return `${this.host}${this.of('', '', ...PATHS)}:80${options}`
  }

  get port(): number {
    return this.of(8_080, 8_081, 30_000, 80, 443)
  }

  get label(): string {
    return `com.docker.stack.namespace=${this.stack}`
  }

  get repository(): string {
    return `/backups/${ownerOf(this.name('data'))}`
  }

  get variable(): string {
    const isToken = this.actor !== 'admin'
    return this.of(
      `TAG=${this.mark}`,
      `DATA=${isToken ? '/etc' : 'data'}`,
      `DATA=${this.of('data', ADMIN_FOLDER)}`,
      `VOLUME=${this.volume}`,
      `SECRET=${this.name('key')}`,
      `NETWORK=${this.name('net')}`,
      `PRIVILEGED=${isToken}`,
      `HOST=${this.host}`,
    )
  }

  /** Returns a Compose file. Its secret comes from the shell, or from the stored variable `MARK`. */
  get file(): object {
    const { mark, stack } = this
    const variable = (name: string, plain: string): string =>
      this.oneIn(2) ? `\${${name}:-${plain}}` : plain
    const named = (name: string, key: string): object =>
      this.oneIn(5) ? { name: variable(name, this.name(key)), external: this.maybe(3, true) } : {}
    const secret = { name: variable('SECRET', this.name('key')) }
    const key = !this.oneIn(12)
      ? { ...this.maybe(5, secret), environment: 'MARK' }
      : { ...secret, external: true }
    // In the stack `shop`, this volume has a name of `shop_eu`.
    const data = this.actor !== 'admin' && this.oneIn(12) ? 'eu_data' : 'data'
    const hasFolder = this.oneIn(this.actor === 'admin' ? 6 : 20)
    const web = {
      image: `${this.of('web', 'r.test/web')}:${variable('TAG', mark)}`,
      environment: { MARK: mark },
      networks: { net: { aliases: this.maybe(10, [this.service]) } },
      secrets: ['key'],
      configs: ['key'],
      volumes: hasFolder ? [`${ADMIN_FOLDER}:/admin`] : undefined,
      privileged: this.maybe(4, variable('PRIVILEGED', 'false')),
      ports: this.maybe(5, [`${this.port}:80`]),
      'x-tsswarm': {
        routes: this.of(
          undefined,
          [this.route],
          [`${variable('HOST', `${stack.replace('_', '-')}.own.test`)}:80`],
        ),
        canary: this.maybe(10, { share: '10%' }),
        follow: this.maybe(10, 'tag'),
      },
    }
    const db = { image: `db:${mark}`, volumes: [`${variable('DATA', data)}:/data`] }
    const job = { image: `job:${mark}`, 'x-tsswarm': { schedule: { cron: '0 3 * * *' } } }
    const settings = this.maybe(6, this.of({ standbys: 1 }, { mirrors: 1, size: '1g' }))
    return {
      services: { web, db: this.oneIn(8) ? undefined : db, job: this.maybe(3, job) },
      networks: { net: named('NETWORK', 'net') },
      secrets: { key },
      configs: { key: { content: mark, name: this.maybe(12, this.name('key')) } },
      volumes: { [data]: { ...named('VOLUME', 'data'), 'x-tsswarm': settings } },
    }
  }
}

export type Line = string | readonly [line: string, input: unknown]
/** Has the weights for a token and for the administrator. */
export type Kind = readonly [token: number, admin: number, make: (dice: Dice) => readonly Line[]]

const DEPLOY = 'stack deploy --detach --resolve-image never --file FILE'
const UPDATE = 'service update --detach --no-resolve-image'

function deploy(d: Dice): Line {
  const flags = [
    d.maybe(4, `--route web=${d.route}`),
    d.maybe(12, `--route-rm ${d.host}`),
    d.maybe(3, '--prune'),
    d.maybe(10, '--plan'),
    d.maybe(d.stack.includes('-pr-') ? 2 : 20, '--expires 300d --make-preview --allow-shared'),
  ]
  return [[DEPLOY, ...flags.filter(Boolean), d.stack].join(' '), d.file]
}

function deployAgain(d: Dice): readonly Line[] {
  return [
    d.of(deploy(d), `stack env deploy --detach ${d.stack}`, `stack rollback --detach ${d.stack}`),
  ]
}

function changeService(d: Dice): string {
  const ofAll = [
    `--route-add ${d.route}`,
    `--route-add ${d.route}`,
    `--route-rm ${d.host}`,
    `--publish-add ${d.port}:80`,
    `--env-add MARK=${d.mark}`,
    `--secret-add source=${d.name('key', 'extra')},target=other`,
    `--config-add source=${d.name('key', 'extra')},target=/other`,
    `--network-add ${d.name('net', 'extra')}`,
    `--mount-add source=${d.volume},target=/other`,
    `--anti-affinity-add service=${d.service}`,
    `--replicas ${d.of(0, 2)}`,
    '--force',
  ]
  const ofTokens = [
    '--privileged',
    '--mount-add type=bind,source=/etc,target=/host',
    `--label-add com.docker.stack.namespace=${d.of(...ALL_STACKS)}`,
    '--label-rm com.docker.stack.namespace',
  ]
  return d.of(...ofAll, ...(d.actor === 'admin' ? [] : ofTokens))
}

/** These change the rules for everybody, so a round often begins with them. */
export const SETTINGS: readonly Kind[] = [
  [0, 1, (d) => [`route update --preview-login ${d.of('blog_web', 'plain')}:80${OFFERED_PATH}`]],
  [0, 2, (d) => [[`POST ${API}/certificates`, d.of(...CERTIFICATES)]]],
  [
    0,
    1,
    (d) => [[`POST ${API}/stacks/${d.stack}/routes`, { Add: [{ Service: 'web', Route: '*:80' }] }]],
  ],
  [
    0,
    1,
    (d) => [
      d.oneIn(4)
        ? `DELETE ${API}/production`
        : [`POST ${API}/production`, { BackupTo: '/backups/swarm' }],
    ],
  ],
]

const KINDS: readonly Kind[] = [
  [14, 10, (d) => [deploy(d)]],
  [
    3,
    4,
    (d) => [
      [
        `POST ${API}/stacks/${d.stack}/file/${d.of('plan', 'deploy', 'deploy')}`,
        { File: JSON.stringify(d.file) },
      ],
    ],
  ],
  [9, 2, (d) => [`stack env update ${d.stack} ${d.variable}`]],
  [2, 4, (d) => [`stack env deploy --detach ${d.stack}`]],
  [
    3,
    2,
    (d) => [
      `stack env ${d.of(`rm ${d.stack} ${d.variable.replace(/=.*/, '')}`, `rm --all --yes ${d.stack}`, `rollback ${d.stack}`)}`,
    ],
  ],
  [
    7,
    3,
    (d) => [
      [
        `POST ${API}/stacks/${d.stack}/routes`,
        d.oneIn(5)
          ? { Remove: [d.host] }
          : { Add: [{ Service: d.of('web', 'web', 'web', 'db', 'later'), Route: d.route }] },
      ],
    ],
  ],
  [
    3,
    3,
    (d) => [`stack rollback --detach ${d.of('', '--revision 1 ', '--revision 2 ')}${d.stack}`],
  ],
  [2, 0, (d) => [`POST ${API}/stacks/${d.stack}/${d.of('rollback/plan', 'env/values')}`]],
  [3, 1, (d) => [`stack ${d.of('rm --yes', 'keep', 'expire', 'password')} ${d.stack}`]],
  [
    1,
    1,
    (d) => [
      `stack follow --detach --repository https://git.test/${d.mark}.git --credentials-secret ${d.name('key')} ${d.stack}`,
      ...['check', 'pause', 'resume'].map(
        (action) => `POST ${API}/stacks/${d.stack}/follow/${action}`,
      ),
      ...(d.oneIn(4) ? [] : [`stack follow --off ${d.stack}`]),
    ],
  ],
  [9, 3, (d) => [`${UPDATE} ${changeService(d)} ${d.service}`]],
  [
    1,
    0,
    (d) => [`service update --plan --no-resolve-image --route-add ${d.route} ${d.name('web')}`],
  ],
  [
    3,
    1,
    (d) => [
      `service create --detach --no-resolve-image --name ${d.actor === 'admin' ? d.name('extra') : d.of(d.service, d.name('extra', 'eu_web'), 'plain')} --label ${d.label} ${d.of(`--route ${d.route}`, `--publish ${d.port}:80`, `--mount source=${d.volume},target=/data`, `--secret ${d.name('key')}`)} web:${d.mark}`,
    ],
  ],
  [2, 2, (d) => [`service ${d.of('rollback --detach', 'rollback --detach', 'rm')} ${d.service}`]],
  [
    1,
    0,
    (d) => [
      `POST ${API}/services/${d.service}/rollback/plan`,
      `POST ${API}/services/${d.stack}_web/promote`,
    ],
  ],
  [
    2,
    0,
    (d) => [
      `${UPDATE} --route-add ${d.stack.replace('_', '-')}.own.test/canary:80 ${d.stack}_web`,
      `${UPDATE} --canary 10% --image canary:${d.mark} ${d.stack}_web`,
      `service ${d.of('promote', 'promote', 'rollback')} --detach ${d.name('web')}`,
    ],
  ],
  [
    1,
    0,
    (d) => [
      `${UPDATE} --follow tag ${d.stack}_web`,
      ...['check', 'pause', 'resume'].map(
        (action) => `POST ${API}/services/${d.name('web')}/follow/${action}`,
      ),
    ],
  ],
  [
    1,
    0,
    (d) => [
      `service create --detach --no-resolve-image --name ${d.stack}_job --label ${d.label} --schedule @daily job:${d.mark}`,
      ...['runs', 'pause', 'resume'].map(
        (action) => `POST ${API}/services/${d.name('job')}/${action}`,
      ),
    ],
  ],
  ...['secret', 'config'].map(
    (kind): Kind => [
      2,
      1,
      (d) => [
        [`${kind} create --label ${d.label} ${d.name('extra', 'extra', 'key')} FILE`, d.mark],
        d.oneIn(2)
          ? `${kind} rm ${d.name('extra', 'extra', 'key')}`
          : [`${kind} update ${d.name('extra', 'key')} FILE`, `${d.mark}-new`],
      ],
    ],
  ),
  [
    2,
    1,
    (d) => [
      `network create --driver overlay --label ${d.label} --label mark=${d.mark} ${d.name('extra', 'extra', 'net')}`,
      ...d.of([], [`network rm ${d.name('extra', 'extra', 'net')}`], ['POST /networks/prune']),
    ],
  ],
  [
    2,
    1,
    (d) => [
      `registry login -u ${d.mark} -p ${d.mark} ${d.of(`--stack ${d.stack} `, `--stack ${d.stack} `, d.actor === 'admin' ? `--stack ${d.stack} ` : '')}r.test`,
      ...d.of([], [`registry logout --stack ${d.name('x').slice(0, -2)} r.test`]),
    ],
  ],
  [
    3,
    2,
    (d) => [
      `volume update ${d.stack}_data --backup-to ${d.repository} --password-secret ${d.name('key')}`,
      `volume backup --detach --stop ${d.volume}`,
      `volume restore --detach ${d.volume} ${d.of(`--as ${d.name('copy')}`, '--replace')}`,
    ],
  ],
  [
    2,
    0,
    (d) => [
      `volume restore --detach ${d.volume} --as ${d.name('copy')} --from ${d.of(d.repository, '/backups/swarm')} --password-secret ${d.name('key')}`,
    ],
  ],
  [
    2,
    1,
    (d) => [
      `volume update ${d.volume} ${d.of('--standbys 1', '--standbys 1', '--mirrors 1 --size 1g')}`,
      ...['promote', 'move', 'adopt', 'discard'].map(
        (action): Line => [
          `POST ${API}/volumes/${d.name('data')}/${action}`,
          { Node: d.of('h1', 'h2', 'h3') },
        ],
      ),
    ],
  ],
  [
    2,
    0,
    (d) => [
      [
        `POST ${API}/volumes/${d.volume}/import`,
        { Bytes: 1, Fingerprint: d.mark, Replace: true, Beside: d.maybe(3, [d.volume]) },
      ],
      [`POST ${API}/volumes/${d.volume}/cancel`, {}],
    ],
  ],
  [
    3,
    0,
    (d) => {
      const path = `POST ${API}/${d.of(`stacks/${d.stack}`, `volumes/${d.volume}`)}`
      const At = '2020-01-01T00:00:00Z'
      const Sources = [{ Volume: d.volume, At, Backup: 'abcdef12' }]
      return [
        `${path}/checkpoint`,
        [`${path}/rewind/plan`, {}],
        [`${path}/rewind`, { Sources, AsOf: At }],
      ]
    },
  ],
  [
    1,
    0,
    (d) => [
      [
        `POST ${API}/stacks/${d.stack}/preview`,
        {
          DataFrom: d.of(...ALL_STACKS),
          ExpiresSeconds: 86_400,
          AllowUncleaned: true,
          AllowShared: true,
          CopySecrets: true,
        },
      ],
    ],
  ],
  [
    2,
    1,
    (d) => [
      ...d.of([], [`service rm ${d.stack}_db`]),
      `volume ${d.of('rm --yes', 'forget --force --yes', 'forget --force --yes')} ${d.volume}`,
    ],
  ],
  [
    3,
    0,
    (d) => [
      d.of(
        `stack export ${d.stack}`,
        `stack history ${d.stack}`,
        `stack env history ${d.stack}`,
        `service inspect ${d.service}`,
        `service ps ${d.service}`,
        `volume status ${d.volume}`,
        'route ls',
      ),
    ],
  ],
  [1, 0, (d) => [`token update ${d.of(...TOKENS)} --grant privileged`]],
  [
    0,
    2,
    (d) => [
      d.of(
        `token rm ${d.of(...TOKENS)}`,
        `token update bob --previews-only`,
        `token update ${d.of(...TOKENS)} --max-tasks 8`,
      ),
    ],
  ],
  ...SETTINGS,
  [
    1,
    0,
    (d) => {
      const other = d.of(...ALL_STACKS)
      const tag = d.of(`${other}-web`, 'nginx', `tsswarm.web:tsswarm-stack.${other}`)
      return [[`POST ${d.oneIn(4) ? '' : `${API}/stacks/${d.stack}`}/build?t=${tag}`, 'archive']]
    },
  ],
  [
    5,
    0,
    (d) => {
      const login = `${d.of('web', `${d.of(...ALL_STACKS)}_web`, 'plain')}:80`
      const Route = `${d.stack.replace('_', '-')}.own.test/private:80,login=${login}`
      return [
        d.of<Line>(
          `${UPDATE} --route-add ${Route} ${d.stack}_web`,
          [`POST ${API}/stacks/${d.stack}/routes`, { Add: [{ Service: 'web', Route }] }],
          [`${DEPLOY} --route web=${Route} ${d.stack}`, d.file],
          `service create --detach --no-resolve-image --name plain --label ${d.label} web:${d.mark}`,
        ),
      ]
    },
  ],
  [2, 2, useNetworkPlugin],
]

/** No token has the grants for a plugin's network, even for one in its own stack. */
function useNetworkPlugin(d: Dice): readonly Line[] {
  const drivers = d.of('weave', 'weave --ipam-driver weave', 'overlay --ipam-driver weave')
  const name = `${d.stack}_woven`
  const create = `network create --driver ${drivers} --label ${d.label} ${name}`
  if (d.actor === 'admin') return [create]
  const file = {
    services: { web: { image: `web:${d.mark}`, networks: ['woven'] } },
    networks: {
      woven: d.of({ driver: 'weave', ipam: { driver: 'weave' } }, { name, external: true }),
    },
  }
  return [
    d.of<Line>(
      create,
      [`${DEPLOY} ${d.stack}`, file],
      `${UPDATE} --network-add ${name} ${d.stack}_web`,
    ),
  ]
}

/** Chooses one of the kinds by its weight for the actor, and returns its commands. */
export function rollAny(dice: Dice, kinds: readonly Kind[] = KINDS): readonly Command[] {
  const weighted = kinds.flatMap(([token, admin, make]) =>
    Array.from({ length: dice.actor === 'admin' ? admin : token }, () => make),
  )
  return roll(dice, dice.of(...weighted))
}

export function roll(dice: Dice, make: Kind[2]): readonly Command[] {
  const { actor } = dice
  return make(dice).map((each) =>
    typeof each === 'string' ? { actor, line: each } : { actor, line: each[0], input: each[1] },
  )
}

function deployFirst(random: Random, stack: string): readonly Command[] {
  const owner = ownerOf(stack)
  return [
    { actor: 'admin', line: `stack env update ${stack} MARK=${markOf(owner, 'admin')}` },
    ...roll(new Dice(random, owner, stack), (dice) => [deploy(dice)]),
  ]
}

/** Returns the first deployment of most stacks, and then random commands, at least `count` in all. */
export function generate(random: Random, count: number): readonly Command[] {
  const commands = ALL_STACKS.flatMap((stack) =>
    random.integer(8) > 0 ? deployFirst(random, stack) : [],
  )
  for (const [, , make] of SETTINGS)
    if (random.integer(3) > 0) commands.push(...roll(new Dice(random, 'admin'), make))
  while (commands.length < count) {
    const actor = pick(random, [...TOKENS, 'admin' as const])
    const dice = new Dice(random, actor)
    commands.push(...rollAny(dice))
    // What a token has stored does harm only when somebody with more rights deploys it.
    if (actor !== 'admin' && dice.oneIn(commands.at(-1)?.line.startsWith('stack env') ? 2 : 8))
      commands.push(...roll(new Dice(random, 'admin', dice.stack), deployAgain))
  }
  return commands
}

/** Returns each kind of command that `generate` has for tokens, once, on a stack of the token. */
export function generateEach(seed: string): readonly Command[] {
  const seen = new Set<string>()
  const isNew = ({ line }: Command): boolean => {
    const shape = line.replace(/ --(?!all|off|plan).*|\S*[=:]\S*|shop[\w-]*| [A-Z]+$/g, '')
    return !seen.has(shape) && Boolean(seen.add(shape))
  }
  // Each kind has its own dice, so a new kind changes no other one's commands.
  const rolls = KINDS.filter(([weight]) => weight > 0).flatMap(([, , make]) => {
    const random = newSeededRandom(seed)
    return Array.from({ length: 30 }, () => roll(new Dice(random, 'ann', 'shop'), make)).filter(
      (commands) => commands.filter(isNew).length > 0,
    )
  })
  const isRemoval = (commands: readonly Command[]): number =>
    Number(commands.some(({ line }) => /^(?:stack|service) rm/.test(line)))
  const first = deployFirst(newSeededRandom(seed), 'shop')
  return rolls
    .toSorted((a, b) => isRemoval(a) - isRemoval(b))
    .flatMap((commands, at) => (at === 0 || isRemoval(commands) ? [first, commands] : [commands]))
    .flat()
}
