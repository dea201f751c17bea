"""State machines of users: the protocol that they implement, and how their classes are found."""
