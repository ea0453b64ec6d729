/** Declares `--route` and `--route-rm` of the stack commands. `route-edit.ts` reads them. */
import type { FlagSpec } from '../command.ts'

export const STACK_ROUTE_FLAGS: readonly FlagSpec[] = [
  {
    flags: '--route <SERVICE=ROUTE>',
    help: 'Serve a service at a domain, as in web=shop.example.com; the stack remembers it',
    isList: true,
  },
  { flags: '--route-rm <ROUTE>', help: 'Remove a route that the stack remembers', isList: true },
]
