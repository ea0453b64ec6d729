# Copy this file to .gitlab-ci.yml. A merge request gets a comment with what it would change. Each
# commit on the default branch is built and deployed. The runner needs the programs tsswarm and curl.
# Create the variable TSSWARM_HOST with the address of a manager, the variables TSSWARM_CA,
# TSSWARM_CERTIFICATE and TSSWARM_KEY of the type "File", and the variable COMMENT_TOKEN with an
# access token of the project that has the scope "api".
stages: [plan, deploy]

default:
  tags: [tsswarm]
  before_script:
    # The key stays outside of the checkout, so that no build can copy it into an image.
    - export TSSWARM_CERT_PATH="$CI_PROJECT_DIR.certificates"
    - umask 077
    - mkdir -p "$TSSWARM_CERT_PATH"
    - cp "$TSSWARM_CA" "$TSSWARM_CERT_PATH/ca.pem"
    - cp "$TSSWARM_CERTIFICATE" "$TSSWARM_CERT_PATH/cert.pem"
    - cp "$TSSWARM_KEY" "$TSSWARM_CERT_PATH/key.pem"
  after_script:
    - rm -r "$CI_PROJECT_DIR.certificates"

plan:
  stage: plan
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script:
    - |
      status=0
      plan=$(tsswarm stack plan --prune shop) || status=$?
      [ $status -eq 0 ] || [ $status -eq 2 ] || exit $status
      printf '```diff\n%s\n```\n' "$plan" |
        curl --silent --show-error --fail --header "PRIVATE-TOKEN: $COMMENT_TOKEN" --data-urlencode body@- \
          "$CI_API_V4_URL/projects/$CI_PROJECT_ID/merge_requests/$CI_MERGE_REQUEST_IID/notes"
      exit $status
  # The exit code 2 means that there are changes. GitLab then shows the job with a warning.
  allow_failure:
    exit_codes: [2]

deploy:
  stage: deploy
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  resource_group: production
  script:
    - tsswarm stack deploy --prune --atomic --timeout 10m shop
