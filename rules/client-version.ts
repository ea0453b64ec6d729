/** How tsswarm's command states its version. `api/server/client-floor.ts` judges it. */

export const CLIENT_VERSION_HEADER = 'tsswarm-version'
/** This is the cluster version of the same build. */
export const CLIENT_VERSION = 8
