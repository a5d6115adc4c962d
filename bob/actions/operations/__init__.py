"""Operations that call OpenStack as the CLI does."""
