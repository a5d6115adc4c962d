"""Operations on services. Each module exports its `bob.operations.kind.Kind` as `KIND`."""
