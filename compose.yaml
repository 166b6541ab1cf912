# The whole test suite in a container, for machines that are not Linux: `docker compose run --rm tests`.
#
# Arguments go to nextest: `docker compose run --rm tests tests/run -p tairlock-core`. Servers, crates and build results stay in
# volumes, so that the second run is quick.
services:
  tests:
    build:
      context: .config
      dockerfile_inline: |
        FROM rust:1.100-bookworm
        COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
    init: true
    working_dir: /tairlock
    command: ["tests/run"]
    environment:
      CARGO_TARGET_DIR: /cache/target
      TAIRLOCK_CACHE: /cache/tairlock
    volumes:
      - .:/tairlock
      - cache:/cache
      - crates:/usr/local/cargo/registry

volumes:
  cache:
  crates:
