# The hooks call the Makefile, so they use the same pinned tools as CI.
repos:
  - repo: local
    hooks:
      - id: lint
        name: formatting and lint rules (fix with `make fmt`)
        entry: make lint
        language: system
        types: [python]
        pass_filenames: false
      - id: arch
        name: import contracts
        entry: make arch
        language: system
        types: [python]
        pass_filenames: false
      - id: deployment
        name: generated deployment files
        entry: .venv/bin/dockyard deploy generate --check
        language: system
        files: ^(dockyard\.toml|docker-compose|deploy/|k8s/|services/|libs/dockyard_cli/deployment/)
        pass_filenames: false
