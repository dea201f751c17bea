# Runs the simulator each night with seeds that no earlier run has had: see raftudp/simulation/README.md.
name: new seeds
on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  simulate:
    name: ${{ matrix.servers }} servers
    runs-on: ubuntu-latest
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        servers: [3, 5]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: pip install .
      - name: Simulate
        timeout-minutes: 40 # after the job's own timeout, the next step would not run
        # A repeated job keeps its run ID, and so its seeds.
        run: |
          raftudp --version | tee output.txt
          raftudp simulate --first-seed "$((GITHUB_RUN_ID * 100000 + JOB * 10000))" --seeds 10000 \
            --servers "$SERVERS" --time-limit 1800 2>&1 | tee --append output.txt
        env:
          JOB: ${{ strategy.job-index }}
          SERVERS: ${{ matrix.servers }}
      - name: Show how to replay the failures
        if: failure()
        run: |
          {
            echo '```sh'
            echo "git checkout $GITHUB_SHA && pip install -e ."
            sed -n -e 's/^seed [0-9]*: /# &/p' -e '/raftudp simulate --replay/p' output.txt
            echo '```'
          } | tee --append "$GITHUB_STEP_SUMMARY"
