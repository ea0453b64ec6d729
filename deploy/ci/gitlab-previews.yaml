# Copy this file to .gitlab-ci.yml, and edit the values under "variables". It needs no stored secret
# (docs/deploy-from-ci.md). Each merge request gets a preview, which ends when the merge request
# closes. Each commit on the default branch is rolled out.
variables:
  TSSWARM_HOST: https://api.example.com
  # Where npm gets tsswarm: its repository with the commit that your swarm runs, or a package's URL.
  TSSWARM_PACKAGE: git+https://git.example.com/tsswarm.git#COMMIT
  STACK: shop
  SERVICE: web
  SITE: shop.example.com
  PREVIEWS: preview.example.com
  IMAGE: $CI_REGISTRY_IMAGE:$CI_COMMIT_SHA

workflow:
  rules:
    # The merge requests of forks get no preview.
    - if: $CI_PIPELINE_SOURCE == "merge_request_event" && $CI_MERGE_REQUEST_SOURCE_PROJECT_ID == $CI_MERGE_REQUEST_PROJECT_ID
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH

stages: [build, deploy]

build:
  stage: build
  image: docker:28
  services: [docker:28-dind]
  variables:
    DOCKER_TLS_CERTDIR: /certs
  script:
    - printf '%s' "$CI_REGISTRY_PASSWORD" | docker login --username "$CI_REGISTRY_USER" --password-stdin "$CI_REGISTRY"
    - docker build --tag "$IMAGE" .
    - docker push "$IMAGE"

.swarm:
  stage: deploy
  image: node:26
  # The identity of a job lasts as long as its timeout.
  timeout: 1h
  id_tokens:
    TSSWARM_ID_TOKEN:
      aud: $TSSWARM_HOST
  before_script:
    - command -v tsswarm || npm install --global --allow-git=all --allow-remote=all "$TSSWARM_PACKAGE"

preview:
  extends: .swarm
  rules:
    - if: $CI_MERGE_REQUEST_IID
  resource_group: preview-$CI_MERGE_REQUEST_IID
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    url: https://pr-$CI_MERGE_REQUEST_IID.$PREVIEWS
    on_stop: end-preview
  script:
    - >-
      tsswarm stack deploy --no-build --prune --timeout 30m --expires 3d
      --route "$SERVICE=pr-$CI_MERGE_REQUEST_IID.$PREVIEWS" "$STACK-pr-$CI_MERGE_REQUEST_IID"

# GitLab starts this job when the merge request is merged or closed.
end-preview:
  extends: .swarm
  rules:
    - if: $CI_MERGE_REQUEST_IID
      when: manual
      allow_failure: true
  resource_group: preview-$CI_MERGE_REQUEST_IID
  variables:
    # The branch may be gone.
    GIT_STRATEGY: none
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    action: stop
  script:
    - tsswarm stack expire "$STACK-pr-$CI_MERGE_REQUEST_IID"

production:
  extends: .swarm
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  resource_group: production
  environment:
    name: production
    url: https://$SITE
  script:
    - tsswarm stack deploy --no-build --prune --atomic --timeout 30m --route "$SERVICE=$SITE" "$STACK"
