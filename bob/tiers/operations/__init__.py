"""Operations on storage tiers."""
