/**
 * A node that is away may still run the tasks of a removed stack. Their network must keep its subnet
 * until then, or they could reach the next network that gets it. So the removal only marks the
 * network, and the reaper removes it after its last task.
 */
import { isLeftover, listAttachments, listHolders, markLeftover } from '../model/networks.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'

/** Removes a marked network that nothing holds. One that has a new user loses its mark. */
export function planLeftover(view: View, id: string): readonly Change[] {
  const network = view.networks.get(id)
  if (network === undefined || !isLeftover(network)) return []
  const isUsedAgain =
    [...view.services.list()].some(({ spec }) =>
      listAttachments(spec?.task).some(({ target }) => target === id),
    ) ||
    [...view.nodes.list()].some(({ attachedAddresses }) =>
      attachedAddresses.some(({ address }) => address?.networkId === id),
    )
  if (isUsedAgain) return markLeftover(network, false)
  return listHolders(view, id).length === 0 ? [{ kind: 'remove', table: 'networks', id }] : []
}
