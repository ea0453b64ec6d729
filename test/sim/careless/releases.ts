/**
 * The shop's releases: a web service, and a migration with `restart: "no"`. A migration writes to the
 * volumes through the running database, so the data shows each of its runs. `claims.ts` judges them.
 */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import {
  emptyContainerSpec,
  emptyRestartPolicy,
  emptyServiceDependency,
  emptyServiceSpec,
  emptyTaskSpec,
  type ServiceDependency,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import type { Draw } from '../workload/draw.ts'
import type { Host } from './host.ts'
import { newDatabase, type Shop, STACK } from './shop.ts'
import type { Swarm } from './swarm.ts'

export const MIGRATION = `${STACK}_migrate`
const DATABASE = `${STACK}_db`
const DAMAGING = '-damaging'
/** A migration asks for its database this often, and then fails. */
const ATTEMPTS = 10
const ATTEMPT_MS = 1_500

export type Release = {
  /** The image of the migration, which no other release has. */
  readonly migration: string
  readonly services: readonly ServiceSpec[]
}

/** A damaging migration fails after it has written. */
export function newRelease(shop: Shop, draw: Draw, number: number, damages: boolean): Release {
  const migration = `migrate:${number}${damages ? DAMAGING : ''}`
  const database = { ...emptyServiceDependency, service: DATABASE, condition: 'healthy' } as const
  const migrated = { ...database, service: MIGRATION, condition: 'completed' } as const
  const services = [
    newDatabase(shop, `postgres:${draw(16, 17, 17, 17)}`),
    newService(MIGRATION, migration, draw([database], [database], [])),
    newService(`${STACK}_web`, `web:${number}`, draw([migrated], [])),
  ]
  return { migration, services }
}

export function isDamaging(migration: string | undefined): boolean {
  return migration?.endsWith(DAMAGING) === true
}

/** Runs the program of a migration whose container has started on this host. */
export function migrate(swarm: Swarm, host: Host, task: Task, attempts: number = ATTEMPTS): void {
  const image = task.spec?.container?.image ?? ''
  swarm.schedule.after(ATTEMPT_MS, () => {
    if (host.runtime.findAgeMs(task.id) === undefined) return
    const written = swarm.hosts
      .filter(({ name }) => !swarm.network.isCut(host.name, name))
      .flatMap(({ volumes }) => volumes.migrate(DATABASE, image))
    if (written.length > 0) swarm.claims.migrated(image, written)
    if (written.length === 0 && attempts > 1) migrate(swarm, host, task, attempts - 1)
    else host.runtime.exit(task.id, written.length === 0 || isDamaging(image) ? 1 : 0)
  })
}

function newService(
  name: string,
  image: string,
  dependencies: readonly ServiceDependency[],
): ServiceSpec {
  return {
    ...emptyServiceSpec,
    annotations: { name, labels: new Map([[STACK_LABEL, STACK]]) },
    mode: { kind: 'replicated', replicated: { replicas: 1 } },
    dependencies,
    task: {
      ...emptyTaskSpec,
      container: { ...emptyContainerSpec, image },
      restart: name === MIGRATION ? { ...emptyRestartPolicy, condition: 'none' } : undefined,
    },
  }
}
