/** Starts the dashboard: signs in, connects to the manager and shows the page. */
import { render } from 'preact'
import { App } from './app.js'
import { isSignedOut } from './data/api.js'
import { followCaller } from './data/caller.js'
import { followCluster } from './data/cluster.js'
import { followUsage } from './data/usage.js'
import { html } from './html.js'
import { signIn } from './session.js'

isSignedOut.value = !(await signIn().catch(() => false))
followCluster()
followCaller()
followUsage()
render(html`<${App} />`, document.body)
