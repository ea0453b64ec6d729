/** Holds the paths of the parts of a service spec in Docker's JSON, for `at` and `setAt`. */

export const CONTAINER: readonly ['TaskTemplate', 'ContainerSpec'] = [
  'TaskTemplate',
  'ContainerSpec',
]
export const IMAGE: readonly string[] = [...CONTAINER, 'Image']
export const PRIVILEGES: readonly string[] = [...CONTAINER, 'Privileges']
export const NETWORKS: readonly string[] = ['TaskTemplate', 'Networks']
export const PLACEMENT: readonly ['TaskTemplate', 'Placement'] = ['TaskTemplate', 'Placement']
export const PLATFORMS: readonly string[] = [...PLACEMENT, 'Platforms']
export const RESOURCES: readonly ['TaskTemplate', 'Resources'] = ['TaskTemplate', 'Resources']
export const RESTART: readonly ['TaskTemplate', 'RestartPolicy'] = ['TaskTemplate', 'RestartPolicy']
