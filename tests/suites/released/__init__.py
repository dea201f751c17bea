"""Files written by the released version, and a test that the present version still reads them."""
