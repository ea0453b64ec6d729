/**
 * Finds the update settings in a request that name no order. A parsed spec does not show this,
 * because it has the default `stop-first`. The managers choose the order instead.
 */
import { isHeldBack } from '../../manager/model/cluster-version.ts'
import type { View } from '../../manager/store/view.ts'
import type { ServiceSpec, UpdateConfig } from '../../proto/gen/specs.ts'
import { findMember } from '../shape/shape.ts'

/** Returns the spec, which was read from `json`, with the order `unset` where that names none. */
export function withUnsetOrder(view: View, json: unknown, spec: ServiceSpec): ServiceSpec {
  if (isHeldBack(view, 'start-first')) return spec
  const unset = (name: string, config: UpdateConfig | undefined): UpdateConfig | undefined =>
    config && ![name, 'Order'].reduce(findMember, json) ? { ...config, order: 'unset' } : config
  const [update, rollback] = [
    unset('UpdateConfig', spec.update),
    unset('RollbackConfig', spec.rollback),
  ]
  return { ...spec, update, rollback }
}
