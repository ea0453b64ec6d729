/** Serves the replies that only the command of the previous version asks for. */
import { FORMER_REPLIES } from '../../migrations/api/former-replies.ts'
import { json, type Route } from '../route.ts'

export const FORMER_ROUTES: readonly Route[] = FORMER_REPLIES.map(({ path, reply }) => ({
  method: 'GET',
  path,
  permission: 'authenticated',
  answer: async () => json(reply),
}))
