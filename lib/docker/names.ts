/** Describes the names that Docker allows for services and Compose projects. */

// This regular expression is written to avoid catastrophic backtracking, which would make the check
// very slow for some names.
export const SERVICE_NAME: RegExp = /^[a-zA-Z0-9](?:[-_]*[a-zA-Z0-9])*$/
export const PROJECT_NAME: RegExp = /^[a-z0-9][a-z0-9_-]*$/
