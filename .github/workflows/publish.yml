# Publishes a release that `npm run release` has made. THIS WORKFLOW HAS NEVER RUN. See docs/internals/releasing.md.
# Start it on the release's tag, because provenance names the commit that the workflow runs on:
#
#   gh workflow run publish.yml --ref vVERSION
#
# npm trusts this file by its name, so it needs no token. Actions are pinned, because they run with that trust.
name: Publish

on: workflow_dispatch

permissions:
  contents: read

concurrency: publish

env:
  CHANNEL: ${{ contains(github.ref_name, '-rc.') && 'next' || 'latest' }}

jobs:
  check:
    name: Check the release
    runs-on: ubuntu-latest
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          # The record comes after the tagged commit.
          ref: ${{ github.event.repository.default_branch }}
          persist-credentials: false
      - name: Require the tag and commit of the last recorded release
        run: |
          read -r version commit < <(awk -F"'" '/^  [{] version:/ { last = $2 " " $4 } END { print last }' test/support/releases.ts)
          if [[ $GITHUB_REF != "refs/tags/v$version" || $GITHUB_SHA != "$commit"* ]]; then
            echo "::error::Start this workflow on the tag v$version, which must point to commit $commit."
            exit 1
          fi
      # A published package cannot be taken back if the image then fails.
      - name: Require the image's registry
        env:
          REGISTRY: ${{ vars.IMAGE_REGISTRY }}
        run: |
          if [[ -z $REGISTRY ]]; then
            echo "::error::Set the repository variable IMAGE_REGISTRY to the host of GitHub's container registry."
            exit 1
          fi

  package:
    name: npm package
    needs: check
    runs-on: ubuntu-latest
    timeout-minutes: 20
    permissions:
      contents: read
      # For trusted publishing, which also needs npm 11.5.1 or later. Node.js 24 includes it.
      id-token: write
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@249970729cb0ef3589644e2896645e5dc5ba9c38 # v6.5.0
        with:
          node-version-file: .node-version
          package-manager-cache: false
      - run: npm ci --ignore-scripts && npm pack --pack-destination build
      - run: npx tsx scripts/release/quick-start.ts build/raftkv-*.tgz
      - run: npm publish ./build/raftkv-*.tgz --provenance --access public --tag "$CHANNEL"

  image:
    name: Docker image
    needs: package
    runs-on: ubuntu-latest
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
        with:
          persist-credentials: false
      - run: docker build --pull -f deploy/docker/Dockerfile -t raftkv . && docker run --rm raftkv --version
      - name: Publish
        env:
          REGISTRY: ${{ vars.IMAGE_REGISTRY }}
          TOKEN: ${{ github.token }}
        run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          for tag in "${GITHUB_REF_NAME#v}" "$CHANNEL"; do
            docker tag raftkv "$REGISTRY/${GITHUB_REPOSITORY,,}:$tag"
            docker push "$REGISTRY/${GITHUB_REPOSITORY,,}:$tag"
          done
