/**
 * Lets an intruder and the owner of the stack `a_e-u` claim the same name, for each kind of object,
 * each kind of scope and both orders. The second one must be refused.
 */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { type Asker, TokenWorld } from '../token-world.ts'

type Claimant = { readonly ask: Asker; readonly Labels: object; readonly stack: string }
type Claim = (claimant: Claimant, isOwner: boolean) => Promise<boolean>

const STACK = 'a_e-u'
const Name = `${STACK}_x`
const TEAM = { team: 'x' }
const INTRUDERS = {
  'a stack with a shorter name': {
    token: { Stacks: ['a'] },
    stack: 'a',
    Labels: { [STACK_LABEL]: 'a' },
  },
  'a pattern for shorter names': {
    token: { Stacks: ['a', 'a-*', 'a_x-*'] },
    stack: 'a',
    Labels: { [STACK_LABEL]: 'a' },
  },
  'a label': { token: { Labels: TEAM }, stack: 'x', Labels: TEAM },
  'a label and the stack': {
    token: { Labels: TEAM },
    stack: STACK,
    Labels: { ...TEAM, [STACK_LABEL]: STACK },
  },
}

const file =
  (kind: 'Secret' | 'Config'): Claim =>
  (claimant, isOwner) => {
    const reference = { [`${kind}Name`]: Name, File: { Name: 'x', UID: '0', GID: '0', Mode: 256 } }
    const objects = { [`${kind}s`]: [{ Name, Labels: claimant.Labels, Data: btoa(`${isOwner}`) }] }
    return deploy(claimant, isOwner, { container: { [`${kind}s`]: [reference] }, objects })
  }

const CLAIMS: Readonly<Record<string, Claim>> = {
  secret: file('Secret'),
  config: file('Config'),
  network: (claimant, isOwner) =>
    deploy(claimant, isOwner, {
      task: { Networks: [{ Target: Name }] },
      objects: { Networks: [{ Name, Labels: claimant.Labels, Driver: 'overlay' }] },
    }),
  volume: (claimant, isOwner) =>
    deploy(claimant, isOwner, {
      container: { Mounts: [{ Type: 'volume', Source: Name, Target: '/x' }] },
    }),
  route: (claimant, isOwner) =>
    deploy(
      { ...claimant, Labels: { ...claimant.Labels, 'tsswarm.route': 'a.test/x:80' } },
      isOwner,
      {},
    ),
  service: async ({ ask, Labels }) =>
    (
      await ask('POST /services/create', {
        Name,
        Labels,
        TaskTemplate: { ContainerSpec: { Image: 'web:1' } },
      })
    ).status < 400,
  // Whoever has a service in the stack can use its login.
  'stack with its login': async (claimant, isOwner) =>
    isOwner
      ? (
          await claimant.ask(`POST /tsswarm/v1/registries/r.example?stack=${STACK}`, {
            Username: 'u',
            Password: 'p',
          })
        ).status < 400
      : deploy(
          { ...claimant, stack: STACK, Labels: { ...claimant.Labels, [STACK_LABEL]: STACK } },
          false,
          {},
        ),
}

async function deploy(
  { ask, Labels, stack }: Claimant,
  isOwner: boolean,
  { container, task, objects }: Partial<Record<'container' | 'task' | 'objects', object>>,
): Promise<boolean> {
  const TaskTemplate = { ContainerSpec: { Image: 'web:1', ...container }, ...task }
  const Spec = { Name: `${stack}_${isOwner ? 'app' : 'spy'}`, Labels, TaskTemplate }
  return (
    (await ask(`POST /tsswarm/v1/stacks/${stack}`, { ...objects, Services: [{ Spec }] })).status <
    400
  )
}

/** Describes the cases in which both got the name, or neither. The owner's token may have a pattern. */
export async function findSharedNames(ownerScope = STACK): Promise<readonly string[]> {
  const found: string[] = []
  for (const [kind, claim] of Object.entries(CLAIMS))
    for (const [scope, intruder] of Object.entries(INTRUDERS))
      for (const order of [
        'intruder, administrator',
        'administrator, intruder',
        'intruder, token, owner',
        'token, intruder, owner',
        'token, owner, intruder',
      ]) {
        // An administrator may give a login to the stack of a team.
        if (kind.endsWith('login') && order === 'intruder, administrator') continue
        const winners = await play(claim, intruder, order.split(', '), ownerScope)
        // A token reserves the names of its stack, but no host.
        const isReserved = order.startsWith('token') && kind !== 'route'
        if (winners.length !== 1 || (isReserved && winners[0] !== 'owner'))
          found.push(`${kind} against ${scope} (${order}): ${winners.join(' and ') || 'nobody'}`)
      }
  return found
}

async function play(
  claim: Claim,
  { token, ...place }: (typeof INTRUDERS)[keyof typeof INTRUDERS],
  steps: readonly string[],
  ownerScope: string,
): Promise<readonly string[]> {
  const world = new TokenWorld()
  const intruder = { ...place, ask: await world.asNew({ Role: 'deploy', ...token }) }
  const owner = { stack: STACK, Labels: { [STACK_LABEL]: STACK }, ask: world.admin }
  const winners: string[] = []
  for (const step of steps)
    if (step === 'token') owner.ask = await world.asNew({ Role: 'deploy', Stacks: [ownerScope] })
    else if (await claim(step === 'intruder' ? intruder : owner, step !== 'intruder'))
      winners.push(step)
  await world.api.close()
  return winners
}
