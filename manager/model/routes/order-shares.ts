/** Finds the tokens whose share an order of a certificate counts for. `acme.ts` has the limits. */
import { needsCertificate } from '../../../rules/routes/route.ts'
import { newDerived } from '../../store/derived.ts'
import type { View } from '../../store/view.ts'
import { isScoped } from '../access/access.ts'
import { readSpecAuthors } from '../history/spec-authors.ts'
import { listRoutedServices, listRoutes } from './routes.ts'

const getTokensByHost = newDerived(['services', 'tokens', 'routings'], (view) => {
  const byHost = new Map<string, Set<string>>()
  for (const service of listRoutedServices(view))
    for (const { tokenId } of readSpecAuthors(view, service, service.specVersion).ofNames) {
      // A token that is gone may have had a scope.
      const token = view.tokens.get(tokenId)
      if (token !== undefined && !isScoped(token)) continue
      for (const { host } of listRoutes(view, service.spec).filter(needsCertificate))
        byHost.getOrInsertComputed(host, () => new Set()).add(tokenId)
    }
  return byHost
})

/** Returns the IDs of the tokens with a scope that have chosen the routes of the host. */
export function listOrderingTokens(view: View, host: string): readonly string[] {
  return [...(getTokensByHost(view).get(host) ?? [])]
}
