/** Carries the losses that a request accepts to each write that its route makes. */
import { listChangedSwaps } from '../../manager/model/volumes/swaps.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import { formatLosses, LOSS_HEADER, parseLossHeader } from '../../rules/data/accepted-losses.ts'
import type { ApiRequest } from '../request.ts'
import type { Api } from '../route.ts'
import { override } from './scoped-backend.ts'

type WithHeaders = Pick<ApiRequest, 'headers'>

export function listAcceptedLosses({ headers }: WithHeaders): readonly string[] {
  const value = headers[LOSS_HEADER.toLowerCase()]
  return value === undefined ? [] : parseLossHeader(String(value))
}

/** Returns the refusal that these planned changes would get, as a warning. */
export function listSwapWarnings(
  request: WithHeaders,
  view: View,
  changes: readonly Change[],
): readonly string[] {
  const accepted = listAcceptedLosses(request)
  const open = listChangedSwaps(view, changes).filter(({ volume }) => !accepted.includes(volume))
  return open.length === 0 ? [] : [formatLosses(open)]
}

export function withAcceptedLosses(api: Api, request: WithHeaders): Api {
  const losses = listAcceptedLosses(request)
  if (losses.length === 0) return api
  const { backend } = api
  return { ...api, backend: override(backend, { write: (body) => backend.write(body, losses) }) }
}
