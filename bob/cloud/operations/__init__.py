"""Operations on the cloud as a whole."""
