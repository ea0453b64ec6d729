/**
 * Sorts all commands of the CLI for the careless operator. `careless.test.ts` fails if a command is
 * in none of these lists. A command that can touch volumes, services, stacks, nodes or backups
 * belongs in one of the first two.
 */
import { CHECKPOINT_COMMANDS } from './checkpoint-commands.ts'
import { NODE_COMMANDS } from './node-commands.ts'
import type { Deeds } from './operator.ts'
import { PREVIEW_COMMANDS } from './preview-commands.ts'
import { SERVICE_COMMANDS } from './service-commands.ts'
import { SWARM_COMMANDS } from './swarm-commands.ts'
import { IMPORT_COMMANDS, VOLUME_COMMANDS } from './volume-commands.ts'

type Lists = Readonly<Record<string, readonly string[]>>

export const ISSUED: Deeds = {
  ...VOLUME_COMMANDS,
  ...SERVICE_COMMANDS,
  ...NODE_COMMANDS,
  ...SWARM_COMMANDS,
}

/** Only the stories from certain seeds on have these, so that the other stories stay as they are. */
export const ISSUED_LATER: readonly string[] = Object.keys({
  ...PREVIEW_COMMANDS,
  ...IMPORT_COMMANDS,
  ...CHECKPOINT_COMMANDS,
}).filter((name) => !name.includes('--'))

/** A deed's name seeds its random draws, so it stays when its command gets another name. */
export const PRESENT_NAMES: Readonly<Record<string, string>> = {
  'backup now': 'backup run',
  'backup schedule': 'backup update',
  'volume set': 'volume update',
}

/** For each issued command, the others that have its effect on the swarm. */
export const ISSUED_AS: Lists = {
  'swarm init': ['init', 'backup restore', 'machine restore'],
  'swarm join': ['join', 'machine add'],
  'swarm leave': ['leave'],
  'node rm': ['machine rm'],
  // The operator also reboots hosts, drained or not.
  'node update': ['machine reboot'],
  'stack deploy': [
    ...ofFollowing('stack'),
    ...of('stack env', 'update rm rollback deploy'),
    'migrate',
  ],
  'service update': [...ofFollowing('service'), 'secret update', 'config update'],
  'backup schedule': ['backup resume'],
  'task kill': ['task stop', ...ofContainers('kill stop restart rm')],
  'volume create': ofContainers('run create'),
}

/** The other commands, by the reason why they change none of those objects. */
export const HARMLESS: Lists = {
  'it only reads': [
    ...of('', 'info doctor events version audit completion __complete ps images history save'),
    ...of('backup', 'verify ls fetch status recovery-file'),
    ...of('node', 'ls inspect ps reservations'),
    ...of('service', 'history inspect logs ls ps runs'),
    ...of('stack', 'config export history logs ls plan ps services timeline'),
    ...of('stack env', 'ls history'),
    'stack env',
    ...of('task', 'stats top'),
    ...of('volume', 'inspect ls status backups look timeline'),
    ...of('secret', 'ls inspect'),
    ...of('config', 'ls inspect'),
    ...of('system', 'df events info'),
    ...of('image', 'history inspect ls save'),
    ...ofContainers('diff export inspect logs port stats top wait'),
    'container ls',
    'machine ls',
    'machine cloud-init',
    'notify ls',
  ],
  'it only opens a connection for other commands': ['ui', 'machine ssh', 'system dial-stdio'],
  'it acts inside a container, like the program there': [
    ...of('task', 'exec attach cp'),
    'service forward',
    ...ofContainers('exec attach cp'),
  ],
  'it changes only containers, and keeps named volumes': [
    ...ofContainers('start pause unpause rename'),
    'container prune',
  ],
  'it changes only images': [
    ...of('', 'build pull push tag rmi load import'),
    ...of('image', 'import load prune pull push rm tag'),
    ...ofContainers('commit'),
  ],
  'its tools only read, or deploy and roll back as the commands of stacks do': of('', 'mcp'),
  'it is about keys, logins and rights': [
    ...of('', 'join-token login logout sign-in sign-out'),
    ...of('swarm', 'join-token ca unlock-key unlock'),
    ...of('registry', 'login logout ls'),
    ...of('context', 'create ls use inspect rm'),
    ...of('token', 'create update ls rm resume whoami ca'),
    ...of('role', 'create update ls rm'),
    'stack password',
  ],
  'it is about the traffic to tasks': [
    ...of('route', 'ls inspect update'),
    ...of('cert', 'ls add rm retry ca'),
    ...of('network', 'create inspect ls prune rm rotate-keys'),
  ],
  'it changes only a config that no service uses': of('config', 'create rm'),
  'it is about the receivers of notifications': of('notify', 'rm test'),
}

function of(group: string, names: string): readonly string[] {
  return names.split(' ').map((name) => `${group} ${name}`.trim())
}

function ofContainers(names: string): readonly string[] {
  return [...of('', names), ...of('container', names)]
}

function ofFollowing(group: string): readonly string[] {
  return [`${group} follow`, ...of(`${group} follow`, 'pause resume run')]
}
